using System.Diagnostics;

namespace Cairn.Cli.Tests.Scripts;

/// <summary>
/// A real comparison takes half an hour, so these tests use fake clusters to check that the scripts produce their
/// tables.
/// </summary>
public sealed class BenchScriptTests
{
    [Theory]
    [InlineData("versus", "c0ffee", "allocated bytes per operation")]
    [InlineData("vs-ceph", "--quick", "Ceph")]
    [InlineData("vs-ceph", "--volumes", "default path")]
    public async Task A_comparison_script_produces_its_table(string script, string argument, string column)
    {
        string[] path = Environment.GetEnvironmentVariable("PATH")!.Split(':');
        Assert.True(
            path.Any(static directory => File.Exists(Path.Combine(directory, "python3"))),
            "python3 is not installed"
        );
        string runner = Path.Combine(Repository.Root, "tests/Cairn.Cli.Tests/Scripts/made_up_clusters.py");
        ProcessStartInfo start = new("python3", ["-B", runner, script, argument])
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using Process process = Process.Start(start)!;
        Task<string> table = process.StandardOutput.ReadToEndAsync();
        string errors = await process.StandardError.ReadToEndAsync();
        await process.WaitForExitAsync();
        Assert.True(process.ExitCode == 0, errors);
        Assert.Contains(column, await table, StringComparison.Ordinal);
        Assert.Contains("4 KiB write, 16 in flight", await table, StringComparison.Ordinal);
    }
}
