//! A program in another language: installed once, outside the checkout, and then run.
//!
//! Holds: an installation matches the current files of the program. If several processes start at once,
//! one installs and the others wait for it.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use thalweg_sandbox::notice;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinHandle;

use crate::{CREDENTIALS, Report};

/// Enough to fetch and compile everything on a busy machine.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(1200);
/// A program that runs longer than this hangs; the slowest takes half a minute on two idle cores.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// A program in a folder next to this package's manifest, and how to run it.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// The folder.
    pub folder: &'static str,
    /// The tools that it needs on this machine.
    pub tools: &'static [&'static str],
    /// A Bash script, run in the folder, that fetches and compiles into the folder in OUT.
    pub install: &'static str,
    /// A Bash script, run in the folder, that runs the program in OUT.
    pub run: &'static str,
}

/// The server that a program uses.
#[derive(Clone, Debug)]
pub struct Server {
    /// `host:port`.
    pub endpoint: String,
    /// The name of the stream to create; the program may also use longer names that begin with it.
    pub stream: String,
}

impl Program {
    /// boto3, in a virtual environment.
    pub const BOTO3: Program = Program {
        folder: "python",
        tools: &["python3"],
        install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r requirements.txt",
        run: "exec $OUT/venv/bin/python client.py",
    };

    /// The SDK for JavaScript.
    pub const JAVASCRIPT: Program = Program {
        folder: "javascript",
        tools: &["node", "npm"],
        // Node.js looks for modules next to the program, so the program is run from their folder.
        install: "cp package.json package-lock.json *.mjs $OUT && cd $OUT && npm ci --silent",
        run: "exec node $OUT/client.mjs",
    };

    /// The SDK for Java.
    pub const JAVA: Program = Program {
        folder: "java",
        tools: &["java", "javac", "mvn"],
        install: "mvn -q -B compile dependency:copy-dependencies",
        // A short run is faster with the simple compiler only. Netty warns about every subscription that is cancelled.
        run: "exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.log.io.netty=error \
          -cp \"$OUT/classes:$OUT/dependency/*\" Client",
    };

    /// Whether the program can run here. If a tool is missing, this prints which; in CI it is a failure.
    pub fn can_run(&self) -> bool {
        has_tools(self.folder, self.tools)
    }

    /// Installs the program, unless that is done already.
    pub async fn install(&self) -> anyhow::Result<()> {
        let out = self.out();
        std::fs::create_dir_all(&out)?;
        let lock = File::create(out.join(".lock"))?;
        let lock = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock)).await??;
        let (stamp, wanted) = (out.join(".installed"), self.fingerprint()?);
        if std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted) {
            return Ok(());
        }
        // Python does not repair a virtual environment whose creation was interrupted.
        if !stamp.exists() && out.join("venv").exists() {
            std::fs::remove_dir_all(out.join("venv"))?;
        }
        let installed = self.bash(self.install, None).output();
        let output = tokio::time::timeout(INSTALL_TIMEOUT, installed).await.context("installing took too long")??;
        let said = || String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{}: `{}` failed:\n{}", self.folder, self.install, said());
        std::fs::write(&stamp, wanted)?;
        drop(lock);
        Ok(())
    }

    /// Runs the program to its end and returns its report.
    pub async fn report(&self, server: &Server) -> anyhow::Result<Report> {
        let last = self.start(server)?.finish().await?;
        serde_json::from_str(&last).with_context(|| format!("{}: the last line is no report: {last}", self.folder))
    }

    /// Starts the program.
    pub fn start(&self, server: &Server) -> anyhow::Result<Running> {
        let mut command = self.bash(self.run, Some(server));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let output = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut stderr = child.stderr.take().expect("it is piped");
        let complaints = tokio::spawn(async move {
            let mut complaints = String::new();
            stderr.read_to_string(&mut complaints).await.map(|_| complaints)
        });
        Ok(Running { folder: self.folder, child, output, complaints })
    }

    /// A command that runs the program without a server. Its arguments are those of the script `run`, from `$0`.
    pub fn command(&self) -> Command {
        self.bash(self.run, None)
    }

    /// A command that runs the program against a server.
    pub fn command_for(&self, server: &Server) -> Command {
        self.bash(self.run, Some(server))
    }

    fn bash(&self, script: &str, server: Option<&Server>) -> Command {
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", script]).current_dir(self.sources()).env("OUT", self.out());
        // Keep the program from using AWS credentials of the user who runs the tests.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("AWS_")) {
            command.env_remove(name);
        }
        if let Some(server) = server {
            command.envs([
                ("AWS_ENDPOINT_URL_KINESIS", &*format!("http://{}", server.endpoint)),
                ("AWS_ENDPOINT_URL_FIREHOSE", &*format!("http://{}", server.endpoint)),
                ("AWS_ENDPOINT_URL_LAMBDA", &*format!("http://{}", server.endpoint)),
                ("AWS_REGION", "eu-central-1"),
                ("AWS_DEFAULT_REGION", "eu-central-1"),
                ("AWS_ACCESS_KEY_ID", CREDENTIALS.0),
                ("AWS_SECRET_ACCESS_KEY", CREDENTIALS.1),
                ("AWS_EC2_METADATA_DISABLED", "true"),
                ("AWS_CONFIG_FILE", "/dev/null"),
                ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
                ("STREAM", &*server.stream),
            ]);
        }
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// The folder with its files.
    pub fn sources(&self) -> PathBuf {
        PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join(self.folder)
    }

    fn out(&self) -> PathBuf {
        installed(self.folder)
    }

    /// A hash of all files of the program and of its install script.
    fn fingerprint(&self) -> anyhow::Result<String> {
        let mut files = Vec::new();
        collect_files(&self.sources(), &mut files)?;
        files.sort();
        let mut hasher = DefaultHasher::new();
        self.install.hash(&mut hasher);
        for file in files {
            // Hash only the relative path, so that a fresh clone can use an existing installation.
            (file.strip_prefix(self.sources())?, std::fs::read(&file)?).hash(&mut hasher);
        }
        Ok(format!("{:016x}", hasher.finish()))
    }
}

/// A running program; it is killed when this is dropped.
#[derive(Debug)]
pub struct Running {
    folder: &'static str,
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
    complaints: JoinHandle<std::io::Result<String>>,
}

impl Running {
    /// Sends an empty line. Returns the line that the program answers, or an error if it has ended.
    pub async fn ask(&mut self) -> anyhow::Result<String> {
        let asked = self.child.stdin.as_mut().context("its input is open")?.write_all(b"\n").await;
        let line = tokio::time::timeout(RUN_TIMEOUT, self.output.next_line()).await;
        match line.with_context(|| format!("{}: said nothing for {RUN_TIMEOUT:?}", self.folder))?? {
            Some(line) => asked.map(|()| line).context("it takes no input"),
            None => {
                let why = self.ended().await?;
                bail!("{}: has ended: {why}", self.folder)
            }
        }
    }

    /// Closes its input, waits for its end, and returns the last line of its output.
    pub async fn finish(mut self) -> anyhow::Result<String> {
        drop(self.child.stdin.take());
        let mut last = String::new();
        let end = async {
            while let Some(line) = self.output.next_line().await? {
                last = line;
            }
            self.ended().await
        };
        let ended = tokio::time::timeout(RUN_TIMEOUT, end).await;
        let why = ended.with_context(|| format!("{}: did not end within {RUN_TIMEOUT:?}", self.folder))??;
        ensure!(why.is_empty(), "{}: {why}\nand said last: {last}", self.folder);
        Ok(last)
    }

    /// Why it failed, with its error output; empty if it succeeded.
    async fn ended(&mut self) -> anyhow::Result<String> {
        let status = self.child.wait().await?;
        let complaints = (&mut self.complaints).await??;
        Ok(if status.success() { String::new() } else { format!("{status}\n{complaints}") })
    }
}

/// Whether this machine has all tools that a program needs. If one is missing, this prints which; in CI it is a failure.
pub fn has_tools(program: &str, tools: &[&str]) -> bool {
    let missing: Vec<&str> = tools.iter().copied().filter(|tool| !on_path(tool)).collect();
    if missing.is_empty() {
        return true;
    }
    notice::not_tested(program, format!("needs {}", missing.join(", ")));
    false
}

/// The folder outside the checkout in which a program is installed.
pub fn installed(program: &str) -> PathBuf {
    cache().join("clients").join(program)
}

/// The folder outside the checkout in which tests keep files.
pub fn cache() -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").expect("HOME is set")).join(".cache/thalweg");
    std::env::var_os("THALWEG_CACHE").map_or_else(home, PathBuf::from)
}

fn on_path(tool: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(tool).is_file())
}

fn collect_files(folder: &Path, found: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() { collect_files(&path, found)? } else { found.push(path) }
    }
    Ok(())
}
