using System.Collections.Immutable;
using Cairn.Maps.Codecs;
using Cairn.Maps.Wire;

namespace Cairn.Maps.Losses;

/// <summary>A loss of data in one PG. It also applies to the PGs that have been split from that one since.</summary>
/// <param name="PgNum">The pool's number of PGs at the time, which determines the objects that the PG had.</param>
public sealed record LossRecord(PgId Pg, uint PgNum, LossKind Kind)
{
    /// <summary>The epoch in which an administrator accepted the loss.</summary>
    public Epoch Epoch { get; init; }

    public long UnixMs { get; init; }

    /// <summary>The cluster's newest snapshot at that time. No diff since it, or since an older one, shows the loss.</summary>
    public ulong NewestSnapshot { get; init; }

    /// <summary>The unfound objects. The names of the objects in a PG that was lost as a whole are unknown.</summary>
    public ImmutableArray<LostObject> Objects { get; init; } = [];

    /// <summary>
    /// Whether <see cref="Objects"/> lacks some unfound objects, because there was no room for their names, or because
    /// the loss has been acknowledged.
    /// </summary>
    public bool HasUnlistedObjects { get; init; }

    /// <summary>Whether an administrator has dealt with the consequences, so that health no longer reports it.</summary>
    public bool IsAcknowledged { get; init; }

    /// <summary>
    /// Whether the loss includes the pool's volume directory while recovered monitors were waiting to load it, so that
    /// the catalog itself is outdated or empty. At any other time, the monitors simply write the directory again.
    /// </summary>
    public bool AffectsVolumeCatalog { get; init; }

    /// <summary>Whether the loss concerns the whole PG. Peering then depends on the record.</summary>
    public bool IsOfWholePg => Kind is LossKind.AllObjects or LossKind.RecentWrites;

    /// <summary>Whether objects can have older content after the loss. Otherwise they are missing.</summary>
    public bool IsRollback => Kind is LossKind.RecentWrites or LossKind.RevertedObjects;

    /// <summary>
    /// Describes data that is unavailable, and would be lost if that were accepted now. Such a record is never stored.
    /// </summary>
    public static LossRecord CreatePending(OsdMap map, PgId pg, LossKind kind) =>
        new(pg, map.Pools[pg.Pool].PgNum, kind);

    /// <summary>Whether a PG is the one of this record, or has been split from it.</summary>
    public bool Covers(PgId pg) => pg.Pool == Pg.Pool && IsInPg(pg.Seed);

    /// <summary>Whether another record is about the same kind of loss in the same PG, and so can replace this.</summary>
    public bool HasSameSubject(LossRecord other) => other.Pg == Pg && other.PgNum == PgNum && other.Kind == Kind;

    internal static LossRecord FromWire(LossEntry wire)
    {
        if (wire.Seed >= wire.PgNum)
        {
            throw new MapFormatException($"a loss record names PG {wire.Seed} of only {wire.PgNum}");
        }

        return new LossRecord(new PgId(wire.Pool, wire.Seed), wire.PgNum, wire.Kind)
        {
            Epoch = new Epoch(wire.Epoch),
            UnixMs = wire.UnixMs,
            NewestSnapshot = wire.NewestSnapshot,
            Objects = [.. wire.Objects.Select(LostObject.FromWire)],
            HasUnlistedObjects = wire.HasUnlistedObjects,
            IsAcknowledged = wire.Acknowledged,
            AffectsVolumeCatalog = wire.AffectsVolumeCatalog,
        };
    }

    internal LossEntry ToWire() =>
        new()
        {
            Pool = Pg.Pool,
            Seed = Pg.Seed,
            PgNum = PgNum,
            Kind = Kind,
            Epoch = Epoch.Value,
            UnixMs = UnixMs,
            NewestSnapshot = NewestSnapshot,
            Objects = { Objects.Select(static lost => lost.ToWire()) },
            HasUnlistedObjects = HasUnlistedObjects,
            Acknowledged = IsAcknowledged,
            AffectsVolumeCatalog = AffectsVolumeCatalog,
        };

    internal bool IsInPg(uint hash) => ObjectHash.StableMod(hash, PgNum, ObjectHash.GetPgNumMask(PgNum)) == Pg.Seed;
}
