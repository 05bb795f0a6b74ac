using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg;

/// <summary>
/// Identifies one copy of a PG among its peers. An OSD has at most one replica of a PG, but it can have several shards
/// of an erasure-coded one, for example its old shard while it is backfilled with a new one.
/// </summary>
/// <remarks>Source: Ceph, <c>pg_shard_t</c>.</remarks>
public readonly record struct PeerId(OsdId Osd, ShardId Shard = default) : IComparable<PeerId>
{
    public bool IsValid => Osd.IsValid;

    public static implicit operator PeerId(OsdId osd) => new(osd);

    /// <summary>
    /// Identifies the members of an up or acting set, in which each position has its own shard if the PG is sharded.
    /// </summary>
    public static ImmutableArray<PeerId> FromSet(ImmutableArray<OsdId> osds, bool isSharded) =>
        [.. osds.Select((osd, position) => new PeerId(osd, isSharded ? new ShardId(position) : ShardId.None))];

    /// <summary>Identifies the primary of a set. If its OSD has several positions, the first is the primary.</summary>
    public static PeerId FromPrimary(OsdId primary, ImmutableArray<OsdId> osds, bool isSharded)
    {
        if (!isSharded)
        {
            return new PeerId(primary, ShardId.None);
        }

        int position = osds.IndexOf(primary);
        return new PeerId(primary, position >= 0 ? new ShardId(position) : ShardId.None);
    }

    public int CompareTo(PeerId other) =>
        Osd != other.Osd ? Osd.CompareTo(other.Osd) : Shard.Value.CompareTo(other.Shard.Value);

    public override string ToString() => Shard.IsValid ? $"{Osd}({Shard.Value})" : $"{Osd}";
}
