using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Hosting;

/// <summary>
/// The PGs in a store when its OSD starts, each with the epoch at which it was stored. A PG needs every map after that
/// epoch.
/// </summary>
public sealed class StoredPgIndex
{
    private readonly SortedDictionary<PgId, Epoch> _epochs = [];

    /// <summary>
    /// The newest epoch that any PG has seen. If the monitors have an older one, their map history was lost or rolled
    /// back, or they have not caught up yet.
    /// </summary>
    public Epoch Newest => _epochs.Values.DefaultIfEmpty(Epoch.None).Max();

    public static StoredPgIndex Load(IObjectCatalog catalog)
    {
        var stored = new StoredPgIndex();
        foreach (PgId pg in catalog.ListCollections())
        {
            if (PlacementGroup.GetStoredEpoch(catalog, pg) is { } epoch)
            {
                stored._epochs.Add(pg, epoch);
            }
        }

        return stored;
    }

    /// <summary>
    /// Finds a stored PG whose hash range overlaps that of a PG to be imported. One of the two would later split into
    /// the other, and overwrite it.
    /// </summary>
    /// <param name="meta">
    /// One of the imported PG's metadata entries. Only the one that has its pg_num can lead to a result.
    /// </param>
    public static PgId? FindOverlap(IObjectCatalog catalog, PgId pg, SetMeta meta)
    {
        static bool Covers(PgId parent, ReadOnlySpan<byte> info, PgId child)
        {
            uint pgNum = Math.Max(PgStorage.ReadPgNum(info), parent.Seed + 1);
            return parent with { Seed = child.Seed } == child
                && ObjectHash.StableMod(child.Seed, pgNum, ObjectHash.GetPgNumMask(pgNum)) == parent.Seed;
        }

        return meta.Key != MetaKeys.Info
            ? null
            : Load(catalog)
                ._epochs.Keys.Cast<PgId?>()
                .FirstOrDefault(other =>
                    Covers(pg, meta.Value.Span, other!.Value)
                    || Covers(other.Value, catalog.GetMeta(other.Value, MetaKeys.Info), pg)
                );
    }

    /// <summary>Returns the oldest epoch that the OSD has to fetch.</summary>
    /// <param name="newest">The newest epoch that exists.</param>
    public Epoch GetFirstNeededEpoch(Epoch newest) => _epochs.Values.DefaultIfEmpty(newest).Min();

    /// <summary>Returns the epoch at which to load each PG.</summary>
    /// <param name="oldest">
    /// The oldest available map. A PG that was stored earlier continues from there, and records the gap.
    /// </param>
    public IEnumerable<(PgId Pg, Epoch At)> GetLoadEpochs(Epoch oldest) =>
        _epochs.Select(p => (p.Key, p.Value < oldest ? oldest : p.Value));

    /// <summary>The epoch at which a PG was stored.</summary>
    public Epoch this[PgId pg] => _epochs[pg];
}
