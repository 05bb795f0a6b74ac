using Cairn.Objects;

namespace Cairn.Pg.Recovery;

/// <summary>
/// The shards in which a read or a scrub has found bad blocks, and that the primary has yet to repair. Unlike a missing
/// shard, a damaged one is still read and written, because other shards may need its good blocks. Its replacement is
/// assembled in a temporary copy.
/// </summary>
/// <remarks>This is not stored. After the end of the interval, the next read or scrub finds the damage again.</remarks>
internal sealed class DamagedShards
{
    private readonly SortedSet<(ObjectId Object, PeerId Copy)> _shards = [];

    public int Count => _shards.Count;

    public IEnumerable<(ObjectId Object, PeerId Copy)> Items => _shards;

    public bool Affects(PeerId copy) => _shards.Any(shard => shard.Copy == copy);

    public void Add(ObjectId id, PeerId copy) => _shards.Add((id, copy));

    public void Remove(ObjectId id, PeerId copy) => _shards.Remove((id, copy));

    public void Clear() => _shards.Clear();
}
