using System.CommandLine;
using Cairn.Hosting;
using Cairn.Manual;

// Cairn.Manual DIRECTORY SCRIPT...: writes the man pages of all executables and of the given scripts to DIRECTORY.
string directory = args[0];
string version = ReleaseVersion.Text;
Write(
    "cairn.1",
    CommandPage.Generate(
        Cairn.Cli.Shell.CommandLine.Root,
        "cairn",
        1,
        version,
        "cairn.conf(5)",
        "cairn-mon(8)",
        "cairn-osd(8)",
        "cairn-nbd(8)"
    )
);
WriteDaemonPage("cairn-mon", Cairn.Monitor.Hosting.MonitorCommandLine.Build());
WriteDaemonPage("cairn-osd", Cairn.Osd.Commands.OsdCommandLine.Build());
WriteDaemonPage("cairn-nbd", Cairn.Nbd.Commands.NbdCommandLine.Build());
WriteDaemonPage("cairn-csi", Cairn.Csi.CsiCommandLine.Build());
WriteDaemonPage("cairn-s3", Cairn.S3.Hosting.S3CommandLine.Build());
WriteDaemonPage("cairn-backup", Cairn.BackupService.BackupCommandLine.Build());
WriteDaemonPage("cairn-web", Cairn.Web.Hosting.WebCommandLine.Build());
Write("cairn.conf.5", OtherPages.GenerateConfigPage(version));
foreach (string script in args[1..])
{
    string name = Path.GetFileName(script);
    Write($"{name}.8", OtherPages.GenerateScriptPage(script, name, version));
}

void WriteDaemonPage(string name, RootCommand commands) =>
    Write($"{name}.8", CommandPage.Generate(commands, name, 8, version, "cairn(1)", "cairn.conf(5)"));

void Write(string name, string text) => File.WriteAllText(Path.Combine(directory, name), text);
