using System.Diagnostics;
using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>Something that a shard has to do. A shard does its work in the order in which it was posted.</summary>
internal abstract record ShardWork;

/// <summary>An input for a PG. It is dropped if the shard does not have the PG, or no longer has it.</summary>
internal sealed record InputWork(PgId Pg, PgInput Input) : ShardWork;

/// <summary>A client's request.</summary>
internal sealed record ClientWork(ClientRequest Request) : ShardWork;

/// <summary>
/// The connection that an OSD's messages come over. An OSD has one at a time: of two, that with the higher number is the newer.
/// </summary>
internal sealed record PeerConnection(long Number, Action Close);

/// <summary>A message from another OSD's copy of a PG. The shard has to dispose <paramref name="Payload"/>.</summary>
internal sealed record MessageWork(
    OsdId From, PgMessage Message, ReadOnlyMemory<byte> Data, IDisposable Payload, PeerConnection? Connection = null) : ShardWork, IArrival
{
    /// <summary>The span of a traced write. It is dropped with the message if the PG does not store the write.</summary>
    public Activity? Span { get; init; }

    int IArrival.Bytes => Data.Length;

    bool IArrival.IsSentAgain => true;
}

/// <summary>What the store has read for a PG, or why it could not. The shard has to dispose <paramref name="Buffer"/>.</summary>
internal sealed record DataReadWork(PgId Pg, ReadData Read, Store.StoreBuffer? Buffer, string? Error) : ShardWork;

/// <summary>The PG's transactions up to this token are durable.</summary>
internal sealed record CommittedWork(PgId Pg, ulong Token) : ShardWork;

/// <summary>The first map that the shard gets, after all <see cref="LoadWork"/>: the newest there is when the OSD starts.</summary>
internal sealed record StartWork(MapView Newest) : ShardWork;

/// <summary>A newer map. The shard finds those before it in the OSD's <see cref="Maps.RecentMaps"/>.</summary>
internal sealed record MapWork(MapView Newest) : ShardWork;

/// <summary>
/// The monitors were asked for a map that somebody claims to have. They have no newer ones than those that were posted before this.
/// </summary>
internal sealed record MapsAskedWork : ShardWork;

/// <summary>A PG that belongs to this shard, and has split off from a PG of another shard.</summary>
internal sealed record AdoptWork(PlacementGroup Group) : ShardWork;

/// <summary>
/// A PG in the store, which has to be loaded. It begins with the map that it was stored at, or with the oldest one that is left.
/// </summary>
internal sealed record LoadWork(PgId Pg, OsdMap Map) : ShardWork;

/// <summary>The old maps for a PG that this OSD leads but has no copy of. Empty if the monitors no longer have them.</summary>
internal sealed record HistoryWork(PgId Pg, IReadOnlyList<OsdMap> Maps) : ShardWork;

/// <summary>Time has passed.</summary>
/// <param name="All">If false, only the PGs that asked to be woken at this time are ticked.</param>
internal sealed record TickWork(bool All) : ShardWork
{
    public static TickWork Everyone { get; } = new(true);

    public static TickWork Due { get; } = new(false);
}

/// <summary>Runs a function in the shard's thread, when no PG is being changed.</summary>
internal sealed record QueryWork(Action<Shard> Run) : ShardWork;
