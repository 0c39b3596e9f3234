// Tiny videos from ffmpeg, with B-frames and sound. The colour of the upper left corner tells them apart on a screen.

import { execFile, spawn } from "node:child_process";
import { promisify } from "node:util";

export const FRAMES_PER_S = 10;
const CAMERA_SECONDS_MAX = 900;
const CODECS = {
  h264: "libx264 -preset ultrafast -bf 2",
  h265: "libx265 -preset ultrafast -x265-params log-level=none:open-gop=0",
  vp8: "libvpx -deadline realtime",
};

function filming({ seconds, colour = "red", codec = "h264", size = "160x120", soundSeconds = seconds, filter = "null", keySeconds = 1 }) {
  const picture = `-f lavfi -i testsrc=d=${seconds}:s=${size}:r=${FRAMES_PER_S},drawbox=w=16:h=16:t=fill:c=${colour},${filter}`;
  const sound = soundSeconds > 0 ? ` -f lavfi -i sine=d=${soundSeconds}:r=22050 -c:a aac -aac_coder fast` : "";
  return `-v error ${picture}${sound} -c:v ${CODECS[codec]} -threads 1 -pix_fmt yuv420p -g ${keySeconds * FRAMES_PER_S} -cluster_time_limit 200 -f matroska -`;
}

async function ffmpeg(words, input) {
  const running = promisify(execFile)("ffmpeg", words.split(" "), { encoding: "buffer", maxBuffer: 1 << 27 });
  running.child.stdin.end(input);
  return (await running).stdout;
}

/** A file of Matroska. */
export function film(options) {
  return ffmpeg(filming(options));
}

/** The checksums of the pictures of a file, given as its bytes or its path. */
export async function pictures(file) {
  const [path, input] = typeof file === "string" ? [file] : ["-", file];
  const printed = await ffmpeg(`-v error -i ${path} -an -fps_mode passthrough -f framemd5 -`, input);
  return printed.toString().match(/\b[0-9a-f]{32}$/gm);
}

/** Films into a stream in real time. Returns what ends it. */
export function camera(stream, colour) {
  const filmer = spawn("ffmpeg", `-re ${filming({ seconds: CAMERA_SECONDS_MAX, colour })}`.split(" "), { stdio: ["ignore", "pipe", "inherit"] });
  const writer = spawn(process.env.THALWEG_BIN, ["video", "put", stream], { stdio: [filmer.stdout, "ignore", "inherit"] });
  return () => [filmer, writer].forEach((child) => child.kill("SIGKILL"));
}
