namespace Cairn.Admin.Tests;

/// <summary>Assertions about the results of <c>cairn</c> commands.</summary>
internal static class ClusterAssertions
{
    /// <summary>Runs a command that must fail with the given code, and returns its error output.</summary>
    public static async Task<string> AssertRefusedAsync(
        this InProcessCluster cluster,
        ErrorCode expected,
        params string[] arguments
    )
    {
        CliResult result = await cluster.TryCairnAsync(arguments);
        Assert.NotEqual(0, result.ExitCode);
        ErrorAssert.Printed(expected, result.Error);
        return result.Error;
    }
}
