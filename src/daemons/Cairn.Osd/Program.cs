using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;
using Cairn.Osd.Commands;

PrintableWriter.Protect();
SystemAuthorities.TrustNone();
return await OsdCommandLine.RunAsync(args);
