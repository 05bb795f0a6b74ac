// Like "npm ci", installs the packages of SOURCE/package-lock.json in DESTINATION/node_modules: install-packages.mjs SOURCE DESTINATION
// The lock files name no registry. Without the address of each archive, npm spends most of its time reading release histories.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";

const [source, destination] = process.argv.slice(2);
const registry = execFileSync("npm", ["config", "get", "registry", "--no-update-notifier"], {
  encoding: "utf8",
}).replace(/\/?\s*$/, "");
const lock = JSON.parse(fs.readFileSync(path.join(source, "package-lock.json"), "utf8"));
for (const [location, entry] of Object.entries(lock.packages)) {
  if (location !== "") {
    const name = entry.name ?? location.split("node_modules/").at(-1);
    entry.resolved = `${registry}/${name}/-/${path.basename(name)}-${entry.version}.tgz`;
  }
}

const installed = path.join(destination, "node_modules");
const staging = path.join(destination, "obj");
fs.mkdirSync(staging, { recursive: true });
fs.copyFileSync(path.join(source, "package.json"), path.join(staging, "package.json"));
fs.writeFileSync(path.join(staging, "package-lock.json"), JSON.stringify(lock));
const options = ["--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel", "error"];
execFileSync("npm", ["ci", ...options], { cwd: staging, stdio: "inherit" });

fs.rmSync(installed, { recursive: true, force: true });
fs.renameSync(path.join(staging, "node_modules"), installed);
fs.rmSync(staging, { recursive: true });
