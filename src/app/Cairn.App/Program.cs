using System.CommandLine;
using Cairn.App;
using Cairn.Cli.Shell;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Linux;
using Cairn.Monitor.Hosting;
using Cairn.Nbd.Commands;
using Cairn.Osd.Commands;

PrintableWriter.Protect();
if (args is ["--version"])
{
    Console.WriteLine(ProgramVersion.WithRuntime);
    return 0;
}

SystemAuthorities.TrustNone();
switch (CurrentProcess.Name)
{
    case "cairn-osd":
        GcSettings.ApplyForOsd();
        return await OsdCommandLine.RunAsync(args);
    case "cairn-mon":
        GcSettings.ApplyForMonitor();
        // The default timeout would terminate the monitor before its own shutdown timeout has expired.
        return await MonitorCommandLine.Build().Parse(args).InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = null });
    case "cairn-nbd":
        return await NbdCommandLine.RunAsync(args);
    default:
        return await CommandLine.RunAsync(args, StandardOutput.OpenText(), Console.Error);
}
