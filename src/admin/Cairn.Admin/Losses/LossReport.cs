namespace Cairn.Admin.Losses;

/// <summary>The losses that are pending, or that have been accepted but not acknowledged.</summary>
/// <param name="Epoch">The epoch of the map, with which to acknowledge the accepted losses of this report.</param>
public sealed record LossReport(uint Epoch, IReadOnlyList<PgLoss> Pgs);

/// <summary>A loss in one PG.</summary>
/// <param name="Lost">"all objects", "latest writes", "objects" or "latest writes to objects".</param>
/// <param name="AcceptedAt">Null if the loss is pending, which means that a returning OSD can still prevent it.</param>
public sealed record PgLoss(string Pgid, string Pool, string Lost, DateTimeOffset? AcceptedAt);
