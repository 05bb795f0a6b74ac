using System.Collections.Immutable;
using Cairn.Maps.Wire;

namespace Cairn.Maps.Losses;

/// <summary>The losses of data that administrators have accepted.</summary>
/// <remarks>
/// A record stays for as long as its pool does, because an older copy of the PG, or of the volume catalog,
/// can return at any time. Only the names of its objects are dropped when it is acknowledged.
/// The table is still bounded, because a PG has at most one record of each kind for each of the pool's PG counts.
/// </remarks>
/// <param name="Records">Oldest first.</param>
public sealed record LossTable(ImmutableArray<LossRecord> Records)
{
    public static LossTable Empty { get; } = new([]);

    public IEnumerable<LossRecord> Unacknowledged => Records.Where(static record => !record.IsAcknowledged);

    /// <summary>The epoch of the newest record, if any. Every future record has a later one.</summary>
    public Epoch LastEpoch => Records.IsEmpty ? Epoch.None : Records[^1].Epoch;

    /// <summary>
    /// Whether the loss of an epoch is still to be acknowledged. Losses are acknowledged in order, so that is the case
    /// if it or any earlier one is unacknowledged.
    /// </summary>
    /// <param name="acceptedIn">The epoch. No loss is as old as <see cref="Epoch.None"/>, which therefore gives false.</param>
    public bool IsUnacknowledged(Epoch acceptedIn) => Unacknowledged.Any(record => record.Epoch <= acceptedIn);

    /// <summary>Returns the last epoch in which such a loss was accepted for a PG or its ancestors, if any.</summary>
    public Epoch GetAcceptedIn(PgId pg, LossKind kind)
    {
        Epoch accepted = Epoch.None;
        foreach (LossRecord record in Records)
        {
            if (record.Kind == kind && record.Covers(pg))
            {
                accepted = record.Epoch;
            }
        }

        return accepted;
    }

    /// <summary>Returns the epoch of the last loss in a pool, if any, whether it has been acknowledged or not.</summary>
    public Epoch GetLastIn(long pool)
    {
        Epoch last = Epoch.None;
        foreach (LossRecord record in Records)
        {
            if (record.Pg.Pool == pool)
            {
                last = record.Epoch;
            }
        }

        return last;
    }

    /// <summary>
    /// Whether a loss after an epoch can have rolled an object back. Each counts for its whole PG, because the names of
    /// the objects are not kept.
    /// </summary>
    public bool MayHaveRolledBack(long pool, string nspace, string name, Epoch after) =>
        HasLossInPgOf(pool, nspace, name, after, static record => record.IsRollback);

    /// <summary>
    /// Whether a loss after an epoch can have left an object with its full size, but with unreadable blocks. That is what
    /// the deletion of unfound objects does to an erasure-coded one that lacks only some blocks.
    /// </summary>
    public bool MayHaveLostBlocks(long pool, string nspace, string name, Epoch after) =>
        HasLossInPgOf(pool, nspace, name, after, static record => record.Kind == LossKind.DeletedObjects);

    /// <summary>Adds the newest record, and drops an older one with the same subject.</summary>
    public LossTable With(LossRecord record) => new(Records.RemoveAll(record.HasSameSubject).Add(record));

    public LossTable Without(Predicate<LossRecord> match) =>
        Records.Any(r => match(r)) ? new(Records.RemoveAll(match)) : this;

    internal static LossTable FromWire(LossList? wire) =>
        wire is null ? Empty : new LossTable([.. wire.Entries.Select(LossRecord.FromWire)]);

    internal LossList ToWire() => new() { Entries = { Records.Select(static record => record.ToWire()) } };

    private bool HasLossInPgOf(long pool, string nspace, string name, Epoch after, Func<LossRecord, bool> isOfKind)
    {
        foreach (LossRecord record in Records)
        {
            bool isCandidate = isOfKind(record) && record.Pg.Pool == pool && record.Epoch > after;
            if (isCandidate && record.IsInPg(ObjectHash.Compute(nspace, name)))
            {
                return true;
            }
        }

        return false;
    }
}
