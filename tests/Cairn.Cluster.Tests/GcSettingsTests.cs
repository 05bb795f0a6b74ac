using System.Text;
using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

public sealed class GcSettingsTests(SharedCluster shared)
{
    [Theory]
    [InlineData("osd.0", "GCGen0MaxBudget", "800000")]
    [InlineData("osd.0", "GCGen1MaxBudget", "100000")]
    [InlineData("mon.a", "gcConcurrent", "0")]
    [InlineData("mon.a", "GCConserveMemory", "6")]
    public async Task A_native_daemon_starts_with_its_garbage_collector_settings(
        string daemon,
        string name,
        string value
    )
    {
        Assert.SkipWhen(
            File.Exists(CairnExecutable.GetPath("cairn.dll")),
            "the managed build does not apply the settings"
        );
        TestCluster cluster = await shared.GetAsync();
        using JsonDocument status = JsonDocument.Parse(await cluster.DevAsync("status", "--format", "json"));
        int pid = status
            .RootElement.GetProperty("daemons")
            .EnumerateArray()
            .Single(d => d.GetProperty("name").GetString() == daemon)
            .GetProperty("pid")
            .GetInt32();

        // The file shows the environment at the last exec, which is what the runtime has read.
        Assert.Contains($"DOTNET_{name}={value}", (await File.ReadAllTextAsync($"/proc/{pid}/environ")).Split('\0'));
        byte[] executable = await File.ReadAllBytesAsync($"/proc/{pid}/exe");
        Assert.True(
            executable.AsSpan().IndexOf(Encoding.ASCII.GetBytes($"{name}\0")) >= 0,
            $"the runtime has no setting named {name}"
        );
    }
}
