using Cairn.Cli.Shell;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;

PrintableWriter.Protect();
if (args is ["--version"])
{
    Console.WriteLine(ProgramVersion.WithRuntime);
    return 0;
}

SystemAuthorities.TrustNone();
return await CommandLine.RunAsync(args, StandardOutput.OpenText(), Console.Error);
