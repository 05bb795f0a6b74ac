using System.CommandLine;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Monitor.Hosting;

PrintableWriter.Protect();
if (args is ["--version"])
{
    Console.WriteLine(ProgramVersion.WithRuntime);
    return 0;
}

SystemAuthorities.TrustNone();
// Without this timeout the monitor would be cut off before its own time to stop is over.
return await MonitorCommandLine.Build().Parse(args).InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = null });
