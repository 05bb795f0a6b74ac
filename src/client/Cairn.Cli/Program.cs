using Cairn.Cli.Shell;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;

PrintableWriter.Protect();
if (args is ["--version"])
{
    Console.WriteLine(ProgramVersion.WithRuntime);
    return 0;
}

SystemAuthorities.TrustNone();
return await CommandLine.RunAsync(args, StandardOutput.OpenText(), Console.Error);
