using System.CommandLine;
using Cairn.Hosting;
using Cairn.Manual;

// Cairn.Manual FOLDER SCRIPT...: writes the pages of all programs, and of these scripts, into FOLDER.
string folder = args[0];
string version = ProgramVersion.Text;
Write("cairn.1", CommandPage.Of(
    Cairn.Cli.Shell.CommandLine.Root(), "cairn", 1, version, "cairn.conf(5)", "cairn-mon(8)", "cairn-osd(8)", "cairn-nbd(8)"));
Daemon("cairn-mon", Cairn.Monitor.Hosting.MonitorCommandLine.Build());
Daemon("cairn-osd", Cairn.Osd.Commands.OsdCommandLine.Build());
Daemon("cairn-nbd", Cairn.Nbd.Commands.NbdCommandLine.Build());
Write("cairn.conf.5", OtherPages.Configuration(version));
foreach (string script in args[1..])
{
    string name = Path.GetFileName(script);
    Write($"{name}.8", OtherPages.Script(script, name, version));
}

void Daemon(string name, RootCommand commands) =>
    Write($"{name}.8", CommandPage.Of(commands, name, 8, version, "cairn(1)", "cairn.conf(5)"));

void Write(string name, string text) => File.WriteAllText(Path.Combine(folder, name), text);
