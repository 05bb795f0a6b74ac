using Cairn.Maps;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Hosting;

/// <summary>An action that a shard must execute in addition to the effects of its PGs.</summary>
public abstract record HostingEffect;

/// <summary>Handles a queued item as if it had just arrived.</summary>
public sealed record RedeliverItem(IPendingItem Item) : HostingEffect;

/// <summary>Fetches the maps up to this epoch, which a peer or client already has.</summary>
public sealed record FetchMap(Epoch Epoch) : HostingEffect;

/// <summary>
/// Fetches the maps from an epoch onward, for a PG that has this OSD as its primary but does not exist here. The result
/// is passed to <see cref="PgRegistry{T}.OnMapHistoryFetched"/>.
/// </summary>
/// <param name="From">The first epoch to fetch. <see cref="Epoch.None"/> means the oldest that exists.</param>
public sealed record FetchMapHistory(PgId Pg, Epoch From) : HostingEffect;

/// <summary>Sends a reply on behalf of a PG that does not exist on this OSD.</summary>
public sealed record ReplyForAbsentPg(OsdId To, PgMessage Message) : HostingEffect;

/// <summary>
/// Transfers a split child to the shard that it belongs to. Call <see cref="PgRegistry{T}.AdoptSplitChild"/> on that
/// shard, in order with the effects that follow.
/// </summary>
public sealed record TransferSplitChild(PlacementGroup Child) : HostingEffect;

/// <summary>
/// Schedules a call to <see cref="PgRegistry{T}.RetryWaiting"/> after a short delay, because other shards are behind.
/// </summary>
public sealed record ScheduleRecheck : HostingEffect;
