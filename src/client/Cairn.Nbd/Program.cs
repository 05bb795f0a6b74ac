using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;
using Cairn.Nbd.Commands;

PrintableWriter.Protect();
SystemAuthorities.TrustNone();
return await NbdCommandLine.RunAsync(args);
