using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdDrainTests : IAsyncDisposable
{
    private readonly CliFixture _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Fact]
    public async Task Drain_zeroes_the_CRUSH_weight_and_prints_how_to_undo_it()
    {
        (int code, string output, _) = await _world.RunAsync("osd", "drain", "h1", "--force");
        Assert.Equal(ExitCode.Success, code);
        Assert.True(_world.Monitor.Commands.TryDequeue(out var sent));
        Assert.Equal(("osd.1", 0d), (sent.Command.CrushReweight.Item, sent.Command.CrushReweight.Weight));
        Assert.Contains("cairn osd crush reweight osd.1 1\n", output, StringComparison.Ordinal);
    }

    [Fact]
    public void Drain_is_refused_if_PGs_would_have_fewer_replicas()
    {
        OsdMap map = _world.Cluster.Map; // The pools have two replicas, and each OSD has its own host.
        int[] all = [.. Enumerable.Range(0, map.Osds.Length)];
        Assert.Null(OsdDrainCommand.GetDrainBlocker(map, all[..^2], CreateUsage(all, used: 1)));
        Assert.Contains(
            "undersized", OsdDrainCommand.GetDrainBlocker(map, all[..^1], CreateUsage(all, used: 1)), StringComparison.Ordinal);
    }

    [Fact]
    public void Drain_is_refused_if_the_data_would_fill_the_remaining_OSDs()
    {
        OsdMap map = _world.Cluster.Map;
        int[] all = [.. Enumerable.Range(0, map.Osds.Length)];
        Assert.Contains("full", OsdDrainCommand.GetDrainBlocker(map, [0], CreateUsage(all, used: 89)), StringComparison.Ordinal);
    }

    [Fact]
    public void Free_space_on_one_large_disk_does_not_excuse_overfilling_the_small_ones()
    {
        OsdMap map = _world.Cluster.Map;
        DfReply.Types.Osd[] usage = [.. CreateUsage([.. Enumerable.Range(0, map.Osds.Length)], used: 89)];
        usage[^1].Stat.CapacityBytes = 10_000;
        Assert.Matches(@"^osd\.\d would be \d+% full", OsdDrainCommand.GetDrainBlocker(map, [0], usage));
    }

    private static IEnumerable<DfReply.Types.Osd> CreateUsage(int[] osds, ulong used) => osds.Select(osd => new DfReply.Types.Osd
    {
        Osd_ = osd, In = true, Stat = new OsdStat { CapacityBytes = 100, UsedBytes = used },
    });
}
