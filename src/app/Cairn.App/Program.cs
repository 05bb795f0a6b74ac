using System.CommandLine;
using System.CommandLine.Invocation;
using Cairn;
using Cairn.Admin.Operations;
using Cairn.App;
using Cairn.App.Kernels;
using Cairn.BackupService;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Csi;
using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Linux;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Workers;
using Cairn.Nbd.Commands;
using Cairn.Osd.Commands;
using Cairn.S3.Hosting;
using Cairn.Web.Hosting;

EscapingTextWriter.Install();
BufferRelease.IsPoisoning = Environment.GetEnvironmentVariable(BufferRelease.PoisonVariable) == "1";
NativeKernels.InstallIfLinked();

if (args is ["--version"])
{
    Console.WriteLine(ReleaseVersion.WithRuntime);
    return 0;
}

// The web console needs the system's CAs, because it connects to an OpenID Connect provider.
if (CurrentProcess.Name != "cairn-web")
{
    SystemTrustStore.Disable();
}

if (args is [WorkerCommandLine.Name, ..])
{
    return await WorkerProcess.RunAsync(args, OperationWorker.RunAsync);
}

if (args is [HelperCommandLine.Name, ..])
{
    return await RunDaemonAsync(HelperCommandLine.Build());
}

// Each daemon is a symbolic link to this executable, so the process name selects the command line.
switch (CurrentProcess.Name)
{
    case "cairn-osd":
        GcSettings.ApplyForOsd(args);
        return await RunDaemonAsync(OsdCommandLine.Build());
    case "cairn-mon":
        GcSettings.ApplyForMonitor(args);
        return await RunDaemonAsync(MonitorCommandLine.Build());
    case "cairn-nbd":
        return await RunDaemonAsync(NbdCommandLine.Build());
    case "cairn-csi":
        return await RunDaemonAsync(CsiCommandLine.Build());
    case "cairn-s3":
        return await RunDaemonAsync(S3CommandLine.Build());
    case "cairn-backup":
        return await RunDaemonAsync(BackupCommandLine.Build());
    case "cairn-web":
        return await RunDaemonAsync(WebCommandLine.Build());
    default:
        return await CommandLine.RunAsync(args, StandardOutput.OpenText(), Console.Error);
}

async Task<int> RunDaemonAsync(RootCommand root)
{
    ParseResult parsed = root.Parse(args);
    if (parsed.Action is ParseErrorAction)
    {
        string errors = string.Join(' ', parsed.Errors.Select(static e => e.Message));
        string message = $"{root.HelpName}: {errors} See '{root.HelpName} --help'.";
        await Console.Error.WriteLineAsync(ErrorCode.Usage.Format(message));
        return DaemonExitCode.Usage;
    }

    // DaemonHost handles signals itself. Short commands, such as mkfs, are ended by them at once.
    return await parsed.InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = null });
}
