using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Osd.Commands;

PrintableWriter.Protect();
if (args is ["--version"])
{
    Console.WriteLine(ProgramVersion.WithRuntime);
    return 0;
}

SystemAuthorities.TrustNone();
return await OsdCommandLine.RunAsync(args);
