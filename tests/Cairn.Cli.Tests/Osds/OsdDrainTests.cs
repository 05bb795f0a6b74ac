using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdDrainTests : IAsyncDisposable
{
    private readonly CommandWorld _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Fact]
    public async Task The_CRUSH_weight_goes_and_the_way_back_is_told()
    {
        (int code, string output, _) = await _world.RunAsync("osd", "drain", "h1", "--force");
        Assert.Equal(ExitCode.Done, code);
        Assert.True(_world.Monitor.Commands.TryDequeue(out var sent));
        Assert.Equal(("osd.1", 0d), (sent.Command.CrushReweight.Item, sent.Command.CrushReweight.Weight));
        Assert.Contains("cairn osd crush reweight osd.1 1\n", output, StringComparison.Ordinal);
    }

    [Fact]
    public void OSDs_without_whom_PGs_would_have_fewer_copies_are_not_drained()
    {
        OsdMap map = _world.Cluster.Map; // Pools of two copies, a host for each OSD.
        int[] all = [.. Enumerable.Range(0, map.Osds.Length)];
        Assert.Null(OsdDrainCommand.Objection(map, all[..^2], Space(all, used: 1)));
        Assert.Contains("fewer copies", OsdDrainCommand.Objection(map, all[..^1], Space(all, used: 1)), StringComparison.Ordinal);
    }

    [Fact]
    public void OSDs_whose_data_would_fill_the_others_are_not_drained()
    {
        OsdMap map = _world.Cluster.Map;
        int[] all = [.. Enumerable.Range(0, map.Osds.Length)];
        Assert.Contains("full", OsdDrainCommand.Objection(map, [0], Space(all, used: 89)), StringComparison.Ordinal);
    }

    [Fact]
    public void Room_on_one_large_disk_does_not_help_the_small_ones_that_get_data_too()
    {
        OsdMap map = _world.Cluster.Map;
        DfReply.Types.Osd[] space = [.. Space([.. Enumerable.Range(0, map.Osds.Length)], used: 89)];
        space[^1].Stat.CapacityBytes = 10_000;
        Assert.Matches(@"^osd\.\d would be \d+ % full", OsdDrainCommand.Objection(map, [0], space));
    }

    private static IEnumerable<DfReply.Types.Osd> Space(int[] osds, ulong used) => osds.Select(osd => new DfReply.Types.Osd
    {
        Osd_ = osd, In = true, Stat = new OsdStat { CapacityBytes = 100, UsedBytes = used },
    });
}
