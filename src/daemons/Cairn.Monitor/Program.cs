using System.CommandLine;
using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;
using Cairn.Monitor.Hosting;

PrintableWriter.Protect();
SystemAuthorities.TrustNone();
// Without this timeout the monitor would be cut off before its own time to stop is over.
return await MonitorCommandLine.Build().Parse(args).InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = null });
