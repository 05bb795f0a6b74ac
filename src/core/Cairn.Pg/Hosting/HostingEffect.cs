using Cairn.Maps;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Hosting;

/// <summary>Something that a shard must do beside the effects of its PGs.</summary>
public abstract record HostingEffect;

/// <summary>Handles something that had to wait, as if it had just arrived.</summary>
public sealed record ArriveAgain(IArrival Arrival) : HostingEffect;

/// <summary>Fetches the maps up to this epoch, because somebody else has it already.</summary>
public sealed record WantMap(Epoch Epoch) : HostingEffect;

/// <summary>
/// Fetch the maps from an epoch on, for a PG that this OSD leads and has no copy of. The answer is <see cref="PgRoster{T}.OnHistory"/>.
/// </summary>
/// <param name="From">The first epoch to fetch. <see cref="Epoch.None"/> means the oldest that exists.</param>
public sealed record FetchHistory(PgId Pg, Epoch From) : HostingEffect;

/// <summary>Send this answer on behalf of a PG that is not here.</summary>
public sealed record AnswerForAbsent(OsdId To, PgMessage Message) : HostingEffect;

/// <summary>
/// A child from a split belongs to another shard. Call <see cref="PgRoster{T}.Adopt"/> there, in order with the effects that follow.
/// </summary>
public sealed record HandOver(PlacementGroup Child) : HostingEffect;

/// <summary>Other shards are behind: call <see cref="PgRoster{T}.LookAgain"/> in a moment.</summary>
public sealed record LookAgainSoon : HostingEffect;
