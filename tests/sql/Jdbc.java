import java.math.BigDecimal;
import java.sql.*;
import java.time.*;
import java.util.*;

/** Uses the database at a URL as a tool with JDBC does, and prints what it sees. */
public class Jdbc {
  public static void main(String[] arguments) throws SQLException {
    try (Connection connection = DriverManager.getConnection(arguments[0], arguments[1], arguments[2])) {
      connection.setReadOnly(true);
      connection.setTransactionIsolation(Connection.TRANSACTION_READ_UNCOMMITTED);
      System.out.println("session: " + connection.isValid(60) + " " + connection.getSchema() + " " + connection.getTransactionIsolation());
      describe(connection.getMetaData());
      connection.setAutoCommit(false);
      ask(connection);
      connection.commit();
    }
  }

  static void describe(DatabaseMetaData about) throws SQLException {
    print("schemas", about.getSchemas(null, "pub%"), "TABLE_SCHEM");
    print("tables", about.getTables(null, "public", "sal%", new String[] {"TABLE"}), "TABLE_NAME");
    print("columns", about.getColumns(null, "public", "sales", "t%"), "COLUMN_NAME", "TYPE_NAME");
    print("decimal", about.getColumns(null, "public", "sales", "price"), "COLUMN_SIZE", "DECIMAL_DIGITS");
    print("keys", about.getPrimaryKeys(null, "public", "sales"), "COLUMN_NAME");
    print("references", about.getImportedKeys(null, "public", "sales"), "FKCOLUMN_NAME");
    print("indexes", about.getIndexInfo(null, "public", "sales", false, true), "INDEX_NAME");
  }

  static void ask(Connection connection) throws SQLException {
    String query = "SELECT id, price, day, to_char(at, 'HH24') AS hour, tags FROM sales"
        + " WHERE id < ? AND at >= ? AND day >= ? AND status <> ? ORDER BY id LIMIT ?";
    try (PreparedStatement statement = connection.prepareStatement(query)) {
      statement.setFetchSize(1);
      // After five runs, the driver names the statement and asks for binary values.
      for (int run = 0; run < 7; run++) {
        statement.setBigDecimal(1, new BigDecimal("2.5"));
        statement.setTimestamp(2, Timestamp.from(Instant.parse("2025-12-27T10:00:00Z")));
        statement.setDate(3, java.sql.Date.valueOf("2025-12-27"));
        statement.setString(4, "none");
        statement.setInt(5, 10);
        print("rows", statement.executeQuery(), "id", "price", "day", "hour");
      }
    }
  }

  static void print(String title, ResultSet rows, String... columns) throws SQLException {
    StringJoiner line = new StringJoiner(" ").add(title + ":");
    while (rows.next()) {
      for (String column : columns) {
        line.add(String.valueOf(rows.getObject(column)));
      }
    }
    System.out.println(line);
  }
}
