//! The driver of `make compare`, checked without the systems that it compares.

use client_tests::Program;

const DRIVER: Program = Program {
    folder: "driver",
    tools: &["python3"],
    install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r requirements.txt",
    run: "export PATH=$OUT/venv/bin:$PATH; \
          ruff check --no-cache .. && ruff format --no-cache --check .. && mypy --cache-dir $OUT/mypy . ../python && \
          exec python -B -m unittest",
};

#[tokio::test]
async fn the_driver_is_typed_free_of_lint_and_passes_its_tests() {
    if DRIVER.can_run() {
        DRIVER.install().await.unwrap();
        let output = DRIVER.command().output().await.unwrap();
        let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
        assert!(output.status.success(), "{said}");
    }
}
