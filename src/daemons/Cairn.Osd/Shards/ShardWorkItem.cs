using System.Diagnostics;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>A work item for a shard. A shard processes its items in the order in which they were posted.</summary>
internal abstract record ShardWorkItem;

/// <summary>An input for a PG. It is dropped if the shard does not have the PG, or no longer has it.</summary>
internal sealed record PgInputWorkItem(PgId Pg, PgInput Input) : ShardWorkItem;

/// <summary>A client's request.</summary>
internal sealed record ClientRequestWorkItem(ClientRequest Request) : ShardWorkItem;

/// <summary>
/// The connection on which an OSD's messages arrive. An OSD uses one at a time, and a higher number means a newer
/// connection.
/// </summary>
internal sealed record PeerConnection(long Number, Action Close);

/// <summary>A message from a PG's replica on another OSD. The shard must dispose <paramref name="Payload"/>.</summary>
internal sealed record PeerMessageWorkItem(
    OsdId From,
    PgMessage Message,
    ReadOnlyMemory<byte> Data,
    PooledBuffer Payload,
    PeerConnection? Connection = null
) : ShardWorkItem, IPendingItem
{
    /// <summary>
    /// The span of a traced write. It is dropped with the message if the PG does not store the write.
    /// </summary>
    public Activity? Span { get; init; }

    int IPendingItem.Bytes => Payload.Length;

    bool IPendingItem.IsRetransmitted => true;
}

/// <summary>
/// The result of a store read for a PG: the data or an error. The shard must dispose <paramref name="Buffer"/>.
/// </summary>
internal sealed record ReadCompletedWorkItem(PgId Pg, ReadData Read, Store.StoreBuffer? Buffer, string? Error)
    : ShardWorkItem;

/// <summary>Reports that an item in the <see cref="PrefetchQueue"/> has its metadata.</summary>
internal sealed record PrefetchCompletedWorkItem(PgId Pg) : ShardWorkItem;

/// <summary>Reports that the PG's transactions up to this token are durable.</summary>
internal sealed record CommitCompletedWorkItem(PgId Pg, ulong Token) : ShardWorkItem;

/// <summary>
/// The newest map at startup. It is the first map that the shard receives, after all <see cref="LoadPgWorkItem"/>
/// items.
/// </summary>
internal sealed record InitialMapWorkItem(LocalPgMapping Newest) : ShardWorkItem;

/// <summary>A newer map. The shard finds those before it in the OSD's <see cref="Maps.SharedMapCache"/>.</summary>
internal sealed record NewMapWorkItem(LocalPgMapping Newest) : ShardWorkItem;

/// <summary>
/// The monitors were queried for a map that a peer or client claims to have. They have no maps newer than those already
/// posted.
/// </summary>
internal sealed record MapFetchCompletedWorkItem : ShardWorkItem;

/// <summary>A PG that belongs to this shard, and has split off from a PG of another shard.</summary>
internal sealed record SplitChildWorkItem(PlacementGroup Group) : ShardWorkItem;

/// <summary>A stored PG to load. It starts at the map at which it was stored, or the oldest available one.</summary>
internal sealed record LoadPgWorkItem(PgId Pg, OsdMap Map) : ShardWorkItem;

/// <summary>
/// The past maps for a PG for which this OSD is the primary but has no replica. Empty if the monitors have trimmed
/// them.
/// </summary>
internal sealed record MapHistoryWorkItem(PgId Pg, IReadOnlyList<OsdMap> Maps) : ShardWorkItem;

/// <summary>A timer tick.</summary>
/// <param name="All">If false, only the PGs that asked to be woken at this time are ticked.</param>
internal sealed record TickWorkItem(bool All) : ShardWorkItem
{
    public static TickWorkItem AllPgs { get; } = new(All: true);

    public static TickWorkItem ExpiredTimers { get; } = new(All: false);
}

/// <summary>Runs a function on the shard's thread, while no PG is being modified.</summary>
internal sealed record CallbackWorkItem(Action<Shard> Run) : ShardWorkItem;
