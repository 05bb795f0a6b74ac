using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// The shards that an OSD's PGs are spread over, and how far each has got. A PG that splits may have children on other shards: until those
/// have them, nobody may say that such a child is not here.
/// </summary>
/// <remarks>Only its own shard writes each number, and any thread may read it. So shards need no lock to share them.</remarks>
public sealed class PgShards(int count)
{
    private readonly Progress[] _shards = [.. Enumerable.Range(0, count).Select(static _ => new Progress())];

    public int Count => _shards.Length;

    /// <summary>Which shard hosts the PG. Neighbouring seeds of one pool go to different ones.</summary>
    public int Of(PgId pg) => (int)((uint)unchecked((int)(pg.Seed + ((uint)pg.Pool * 7))) % (uint)_shards.Length);

    /// <summary>
    /// Whether every shard has fed this epoch to all its PGs, those that splits brought included, and none is on its way between two.
    /// </summary>
    public bool HaveAll(Epoch epoch)
    {
        foreach (Progress shard in _shards)
        {
            if (shard.FedTo < epoch.Value)
            {
                return false;
            }
        }

        // Read Taken before Given. If the sums are then equal, there was a moment between the reads when no child was in transit.
        int taken = 0, given = 0;
        foreach (Progress shard in _shards)
        {
            taken += shard.Taken;
        }

        foreach (Progress shard in _shards)
        {
            given += shard.Given;
        }

        return taken == given;
    }

    /// <summary>Counts a child that leaves for another shard. Call it before sending the child.</summary>
    internal void Give(int shard) => _shards[shard].Given++;

    /// <summary>Records that all PGs of the shard have been fed this epoch.</summary>
    /// <param name="taken">How many children the shard has adopted from other shards since its last report.</param>
    internal void Report(int shard, Epoch fedTo, int taken)
    {
        _shards[shard].Taken += taken;
        _shards[shard].FedTo = fedTo.Value;
    }

    private sealed class Progress
    {
        public volatile uint FedTo;
        public volatile int Taken;
        public volatile int Given;
    }
}
