// Installs the packages of SOURCE/package-lock.json in DESTINATION/node_modules, as "npm ci" would.
//   install-packages.mjs SOURCE DESTINATION
// The lock files name no registry. Without the address of each archive, npm spends most of its time reading release
// histories, so this script gives it a copy of the lock file that has those addresses.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";

/** Returns the URL of the registry that npm is configured to use, without a slash at the end. */
function getRegistry() {
  const output = execFileSync("npm", ["config", "get", "registry", "--no-update-notifier"], { encoding: "utf8" });
  return output.trim().replace(/\/$/, "");
}

/** Adds the address of its archive to each package of a lock file. */
function addArchiveUrls(lock, registry) {
  for (const [location, entry] of Object.entries(lock.packages)) {
    const isProjectItself = location === "";
    if (isProjectItself) {
      continue;
    }

    // The file name of an archive omits the scope of its package, such as "@grpc/".
    const name = entry.name ?? location.split("node_modules/").at(-1);
    const unscopedName = path.basename(name);
    entry.resolved = `${registry}/${name}/-/${unscopedName}-${entry.version}.tgz`;
  }
}

const [source, destination] = process.argv.slice(2);
const lockText = fs.readFileSync(path.join(source, "package-lock.json"), "utf8");
const lock = JSON.parse(lockText);
addArchiveUrls(lock, getRegistry());

// The packages are installed in a staging directory, so that the lock file in the source stays unchanged.
const staging = path.join(destination, "obj");
fs.mkdirSync(staging, { recursive: true });
fs.copyFileSync(path.join(source, "package.json"), path.join(staging, "package.json"));
fs.writeFileSync(path.join(staging, "package-lock.json"), JSON.stringify(lock));
const options = ["--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel", "error"];
execFileSync("npm", ["ci", ...options], { cwd: staging, stdio: "inherit" });

const installed = path.join(destination, "node_modules");
fs.rmSync(installed, { recursive: true, force: true });
fs.renameSync(path.join(staging, "node_modules"), installed);
fs.rmSync(staging, { recursive: true });
