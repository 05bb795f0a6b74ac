using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Backends.Erasure;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Reads of a 2+1 PG whose data shard on osd.1 does not reply. Only a hedged read asks the parity shard.</summary>
public sealed class HedgedReadTests
{
    private const int ParityOsd = 2;
    private const int Reads = 100;
    private const int StepMs = 50;
    private const string Content = "The quick brown fox jumps over the lazy dog";

    private readonly TestCluster _cluster = new(3, minSize: 2, new PgOptions(), [0, 1, 2], dataShards: 2);
    private readonly HashSet<ulong> _parityReads = [];
    private bool _isParitySlow;

    public HedgedReadTests()
    {
        _cluster.Run();
        _cluster.Write("a", Content);
        _cluster.MessageFilter = (from, to, message) =>
        {
            if (message is ShardRead read && to.Value == ParityOsd)
            {
                _parityReads.Add(read.Sequence);
            }

            return message is not ShardReadReply || (from.Value == ParityOsd && !_isParitySlow);
        };
    }

    [Fact]
    public void Few_reads_are_hedged_if_all_shards_are_slow()
    {
        _isParitySlow = true;

        for (int i = 0; i < Reads; i++)
        {
            SubmitRead();
            _cluster.RunFor(ms: 20, stepMs: 20);
        }

        Assert.InRange(_parityReads.Count, 1, Reads / 10);
    }

    [Fact]
    public void Every_read_avoids_a_single_slow_shard()
    {
        List<ulong> reads = [.. Enumerable.Range(0, Reads).Select(_ => SubmitRead())];

        _cluster.RunFor(ms: 400, StepMs);

        Assert.All(reads, read => Assert.Equal(OpStatus.Ok, _cluster.FindReply(read)?.Status));
    }

    [Fact]
    public void A_read_does_not_wait_forever_for_the_budget()
    {
        _isParitySlow = true;
        List<ulong> reads = [.. Enumerable.Range(0, Reads).Select(_ => SubmitRead())];

        _cluster.RunFor(ms: 10_000);

        Assert.Equal(reads.Count, _parityReads.Count);
    }

    [Fact]
    public void A_read_does_not_wait_for_a_shard_that_the_map_marks_as_slow()
    {
        OsdState slow = _cluster.Map.Osds[1]! with { SlowDisk = SlowDiskState.Avoided };
        _cluster.AdvanceMap(change: map => map with { Osds = map.Osds.SetItem(1, slow) });
        _cluster.Run();

        ulong read = SubmitRead();
        _cluster.RunFor(ms: 10, stepMs: 10);

        Assert.Equal(OpStatus.Ok, _cluster.FindReply(read)?.Status);
    }

    private ulong SubmitRead() => _cluster.Submit("a", new ReadOp(0, (ulong)Content.Length));
}
