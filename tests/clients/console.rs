//! The web console in Chromium. The promises are in the files `console/*.test.mjs`.

use client_tests::{DevCluster, Program};

use crate::firehose::passes_with;

const BROWSER: Program = Program {
    folder: "console",
    tools: &["node", "npm", "chromium"],
    install: "cp package.json package-lock.json tsconfig.json *.mjs $OUT && cd $OUT && npm ci --silent",
    run: "cd $OUT && exec node console.test.mjs",
};

async fn passes_on_a_new_cluster(program: Program) {
    if program.can_run() {
        program.install().await.unwrap();
        passes_with(&DevCluster::new_signed().await.unwrap(), program, "console").await;
    }
}

#[tokio::test]
async fn the_console_keeps_its_promises_in_a_browser() {
    passes_on_a_new_cluster(BROWSER).await;
}

#[tokio::test]
async fn video_plays_in_a_browser() {
    let tools = &["node", "npm", "chromium", "ffmpeg", "curl"];
    passes_on_a_new_cluster(Program { tools, run: "cd $OUT && exec node video.test.mjs", ..BROWSER }).await;
}

#[tokio::test]
async fn single_sign_on_works_in_a_browser() {
    if BROWSER.can_run() {
        BROWSER.install().await.unwrap();
        crate::passes(Program { run: "cd $OUT && exec node sign-on.test.mjs", ..BROWSER }.command()).await;
    }
}

/// More streams and shards than any page shows at once.
#[tokio::test]
async fn the_pages_of_a_large_cluster_stay_small() {
    passes_on_a_new_cluster(Program { run: "cd $OUT && exec node measure.mjs size 110 250", ..BROWSER }).await;
}

#[tokio::test]
async fn its_scripts_pass_the_linter_and_the_type_checker() {
    if BROWSER.can_run() {
        BROWSER.install().await.unwrap();
        let run = "cp ../../../crates/api/console/assets/*.js $OUT && cd $OUT && npx eslint . && npx tsc";
        crate::passes(Program { run, ..BROWSER }.command()).await;
    }
}
