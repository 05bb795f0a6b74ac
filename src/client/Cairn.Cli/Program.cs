using Cairn.Cli.Shell;
using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;

PrintableWriter.Protect();
SystemAuthorities.TrustNone();
return await CommandLine.RunAsync(args, StandardOutput.OpenText(), Console.Error);
