using System.Diagnostics;

namespace Cairn.Cli.Tests.Scripts;

public sealed class SyntaxTests
{
    [Fact]
    public void Every_shell_script_has_valid_syntax()
    {
        string[] scripts =
        [
            .. Directory
                .EnumerateFiles(Path.Combine(Repository.Root, "scripts"), "*", SearchOption.AllDirectories)
                .Where(static f =>
                    !f.Contains("/bin/", StringComparison.Ordinal) && !f.Contains("/obj/", StringComparison.Ordinal)
                )
                .Where(static f =>
                    f.EndsWith(".sh", StringComparison.Ordinal)
                    || File.ReadLines(f).FirstOrDefault() is "#!/bin/bash" or "#!/bin/sh"
                ),
        ];
        Assert.NotEmpty(scripts);
        Assert.All(scripts, static script =>
        {
            using Process bash = Process.Start(
                new ProcessStartInfo("bash", ["-n", script]) { RedirectStandardError = true }
            )!;
            string errors = bash.StandardError.ReadToEnd();
            bash.WaitForExit();
            Assert.True(bash.ExitCode == 0, errors);
        });
    }
}
