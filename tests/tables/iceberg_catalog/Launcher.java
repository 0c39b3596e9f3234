import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Map;
import org.apache.iceberg.BaseTable;
import org.apache.iceberg.DataFiles;
import org.apache.iceberg.FileMetadata;
import org.apache.iceberg.Files;
import org.apache.iceberg.Table;
import org.apache.iceberg.catalog.SessionCatalog.SessionContext;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.expressions.ExpressionParser;
import org.apache.iceberg.inmemory.InMemoryCatalog;
import org.apache.iceberg.inmemory.InMemoryFileIO;
import org.apache.iceberg.io.FileIO;
import org.apache.iceberg.io.InputFile;
import org.apache.iceberg.io.OutputFile;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.apache.iceberg.rest.RESTSessionCatalog;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.servlet.ServletContextHandler;
import org.eclipse.jetty.servlet.ServletHolder;

/** Apache's REST catalog, with its metadata in memory and atomic commits: Launcher PORT WAREHOUSE. Prints its port. */
public class Launcher {
  public static void main(String[] arguments) throws Exception {
    var catalog = new InMemoryCatalog();
    catalog.initialize("lake", Map.of("warehouse", arguments[1]));
    var client = new RESTSessionCatalog(settings -> new RESTCatalogAdapter(catalog), (session, settings) -> new Disk());
    client.initialize("client", Map.of("rest-metrics-reporting-enabled", "false"));
    var context = new ServletContextHandler();
    context.addServlet(new ServletHolder(new RESTCatalogServlet(new RESTCatalogAdapter(catalog))), "/*");
    context.addServlet(new ServletHolder(new Engine(client)), "/java/*");
    var server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])));
    server.setHandler(context);
    server.start();
    System.out.println(server.getURI().getPort());
    server.join();
  }

  /** Uses a table with the library of Spark and Trino. */
  static class Engine extends HttpServlet {
    private static final long serialVersionUID = 1;
    private final transient RESTSessionCatalog client;

    Engine(RESTSessionCatalog client) {
      this.client = client;
    }

    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
      Table table = client.loadTable(SessionContext.createEmpty(), TableIdentifier.parse(request.getParameter("table")));
      String argument = request.getParameter("argument");
      switch (request.getPathInfo()) {
        case "/plan" -> {
          try (var tasks = table.newScan().filter(ExpressionParser.fromJson(argument, table.schema())).planFiles()) {
            for (var task : tasks) {
              response.getWriter().println(task.file().recordCount());
            }
          }
        }
        case "/delete-row" -> {
          var file = FileMetadata.deleteFileBuilder(table.spec()).ofPositionDeletes().withRecordCount(1);
          table.newRowDelta().addDeletes(file.withInputFile(Files.localInput(argument)).build()).commit();
        }
        case "/compact" -> compact(table, List.of(argument.split(",")));
        case "/save-metadata" -> saveMetadata(table);
        case "/rewrite-manifests" -> table.rewriteManifests().clusterBy(file -> "all").commit();
        case "/expire" -> table.expireSnapshots().expireOlderThan(Long.MAX_VALUE).commit();
        case "/roll-back" -> table.manageSnapshots().rollbackTo(Long.parseLong(argument)).commit();
        default -> response.sendError(404);
      }
    }

    /** Replaces data files with the first of the paths, which has all their rows. */
    private static void compact(Table table, List<String> paths) throws IOException {
      var rewrite = table.newRewrite().validateFromSnapshot(table.currentSnapshot().snapshotId());
      long rows = 0;
      try (var tasks = table.newScan().planFiles()) {
        for (var task : tasks) {
          if (paths.contains(task.file().location())) {
            rewrite.deleteFile(task.file());
            rows += task.file().recordCount();
          }
        }
      }
      var file = DataFiles.builder(table.spec()).withInputFile(Files.localInput(paths.get(0)));
      rewrite.addFile(file.withRecordCount(rows).build()).commit();
    }

    /** Copies the previous metadata files from memory into the table's folder, where other catalogs keep them. */
    private static void saveMetadata(Table table) throws IOException {
      for (var previous : ((BaseTable) table).operations().current().previousFiles()) {
        try (var from = new InMemoryFileIO().newInputFile(previous.file()).newStream();
            var to = table.io().newOutputFile(previous.file()).createOrOverwrite()) {
          from.transferTo(to);
        }
      }
    }
  }

  static class Disk implements FileIO {
    @Override
    public InputFile newInputFile(String location) {
      return Files.localInput(file(location));
    }

    @Override
    public OutputFile newOutputFile(String location) {
      return Files.localOutput(file(location));
    }

    @Override
    public void deleteFile(String location) {
      file(location).delete();
    }

    private static File file(String location) {
      return new File(location.replaceFirst("^file:", ""));
    }
  }
}
