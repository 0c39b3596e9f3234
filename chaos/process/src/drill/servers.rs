//! The PostgreSQL and the Iceberg catalog that all seeds share, because starting them costs more than a seed does.
//!
//! The seeds have networks of their own, and reach both servers through Unix sockets in one directory.
//!
//! Holds: the servers run inside the sweep's sandbox, and end with it.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use thalweg_sandbox::tools::exists;
use tokio::io::{AsyncBufReadExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// The socket of PostgreSQL in the directory of the servers.
pub(super) const POSTGRES_SOCKET: &str = ".s.PGSQL.5432";
/// The socket of the catalog.
pub(super) const CATALOG_SOCKET: &str = "catalog.socket";
/// The superuser of PostgreSQL.
pub(super) const POSTGRES_USER: &str = "drill";
/// The script that starts the catalog for the tests of tables.
const CATALOG: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/tables/iceberg_catalog/run");
/// The user and group `nobody`. PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;
/// Maximum time until both servers answer. At its first start Maven downloads the catalog.
const START_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Why the drill cannot run on this machine; `None` if it can.
pub(super) fn missing() -> Option<String> {
    let lacks = postgres_program("initdb").is_err() || !["mvn", "javac", "kcat"].into_iter().all(exists);
    lacks.then(|| "it needs PostgreSQL, a JDK, Maven and kcat: .ci/setup --with postgresql java kcat".to_owned())
}

/// A program of the newest PostgreSQL. Debian keeps them outside of PATH.
pub(super) fn postgres_program(name: &str) -> anyhow::Result<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let programs = versions.map(|version| version.path().join("bin").join(name));
    programs.filter(|program| program.exists()).max().with_context(|| format!("PostgreSQL's `{name}` is missing"))
}

/// Starts both servers with their sockets in the new directory `dir`. They run until the result is dropped.
pub(super) async fn start(dir: &Path) -> anyhow::Result<(Child, Child)> {
    std::fs::create_dir(dir)?;
    std::os::unix::fs::chown(dir, Some(NOBODY), Some(NOBODY))?;
    std::fs::set_permissions(dir.parent().context("it is in the run's directory")?, Permissions::from_mode(0o755))?;
    let both = async { tokio::try_join!(start_postgres(dir), start_catalog(dir)) };
    timeout(START_TIMEOUT, both).await.context("PostgreSQL or the Iceberg catalog did not start")?
}

async fn start_postgres(dir: &Path) -> anyhow::Result<Child> {
    let command = |name: &str| {
        let mut command = Command::new(postgres_program(name)?);
        command.current_dir(dir).uid(NOBODY).gid(NOBODY).stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
        anyhow::Ok(command)
    };
    let options = ["--no-sync", "--auth=trust", "--locale=C.UTF-8", "--username", POSTGRES_USER, "data"];
    ensure!(command("initdb")?.args(options).status().await?.success(), "initdb failed");
    let options = ["--listen_addresses=", "--port=5432", "--fsync=off", "--log_min_messages=panic", "-D", "data", "-k"];
    let mut server = command("postgres")?.args(options).arg(dir).spawn()?;
    let probe = ["--port=5432", "--dbname=postgres", "--username", POSTGRES_USER, "--host"];
    while !command("pg_isready")?.args(probe).arg(dir).status().await?.success() {
        ensure!(server.try_wait()?.is_none(), "PostgreSQL ended at its start");
        sleep(POLL_INTERVAL).await;
    }
    Ok(server)
}

async fn start_catalog(dir: &Path) -> anyhow::Result<Child> {
    let mut command = Command::new(CATALOG);
    command.args(["0", "file:///nowhere"]).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let log = dir.join("catalog.log");
    let mut server = command.stderr(std::fs::File::create(&log)?).spawn().context(CATALOG)?;
    let why = || format!("the Iceberg catalog did not start: {}", std::fs::read_to_string(&log).unwrap_or_default());
    let mut lines = BufReader::new(server.stdout.as_mut().expect("it is piped")).lines();
    // The JVM may print warnings before the port, for example if a JVM in another sandbox has the same process id.
    let port: u16 = loop {
        if let Ok(port) = lines.next_line().await?.with_context(why)?.trim().parse() {
            break port;
        }
    };
    let listener = UnixListener::bind(dir.join(CATALOG_SOCKET))?;
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                copy_bidirectional(&mut client, &mut TcpStream::connect(("127.0.0.1", port)).await?).await
            });
        }
    });
    Ok(server)
}

/// Passes all connections of a listener in a seed's network on to the socket of a server.
pub(super) async fn relay(listener: TcpListener, socket: PathBuf) {
    while let Ok((mut client, _)) = listener.accept().await {
        let socket = socket.clone();
        tokio::spawn(async move { copy_bidirectional(&mut client, &mut UnixStream::connect(socket).await?).await });
    }
}
