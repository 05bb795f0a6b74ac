using Cairn.Maps;
using Cairn.Objects;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Remedies;

/// <summary>
/// Determines from the contents of some disks whether an object still exists, without asking any daemon. It does if
/// its acknowledged version, or a later one, is on one replica or on k different shards.
/// </summary>
internal sealed class DiskSurvey
{
    private readonly ILookup<PgId, Copy> _copiesByPg;
    private readonly int _neededShards;

    public DiskSurvey(SimCluster simCluster, IEnumerable<SimOsd> osds)
    {
        IEnumerable<Copy> copies = osds.SelectMany(static osd => osd.Disk.Store.Content)
            .Select(static stored => new Copy(stored.Key, stored.Value));
        _copiesByPg = copies.ToLookup(static copy => copy.Pg.WithoutShard);
        _neededShards = Math.Max(1, simCluster.Options.DataShards);
    }

    public bool HasCorruption => _copiesByPg.SelectMany(static copies => copies).Any(static copy => copy.HasCorruption);

    public bool CanRecover(TrackedObject target) => HasEnoughCopies(target, static stored => !IsCorrupt(stored));

    /// <summary>Like <see cref="CanRecover"/>, but counts corrupt copies, as a cluster must until it reads them.</summary>
    public bool SeemsRecoverable(TrackedObject target) => HasEnoughCopies(target, static _ => true);

    private static bool IsCorrupt(ModelObject stored) => stored.Corrupt || stored.BadRanges.Count > 0;

    private bool HasEnoughCopies(TrackedObject target, Func<ModelObject, bool> isUsable)
    {
        Copy[] copies = [.. _copiesByPg[target.Pg]];
        IEnumerable<Eversion> applied = copies.Select(copy => copy.Find(target.Id)?.Version ?? Eversion.Zero);
        IEnumerable<Eversion> versions = applied.Append(target.Version).Where(version => version >= target.Version);
        return versions.Distinct().Any(version => CountShards(version) >= _neededShards);

        int CountShards(Eversion version) =>
            copies.Where(copy => Has(copy, version)).DistinctBy(static copy => copy.Pg.Shard).Count();

        bool Has(Copy copy, Eversion version)
        {
            ModelObject? stored = copy.Find(target.Id);
            bool isApplied = stored is not null && stored.Version == version && isUsable(stored);
            return isApplied || copy.HasPendingWrite(version);
        }
    }

    /// <summary>A replica or a shard of a PG.</summary>
    private sealed record Copy(PgId Pg, ModelCollection Content)
    {
        public bool HasCorruption => Content.Objects.Values.Any(IsCorrupt);

        public ModelObject? Find(ObjectId id) => Content.Objects.GetValueOrDefault(id);

        /// <summary>Each write replaces a whole object, so a pending one does not depend on the older data.</summary>
        public bool HasPendingWrite(Eversion version) =>
            Pg.Shard.IsValid && Content.Meta.ContainsKey($"pending.{version.Epoch.Value:x8}.{version.Version:x16}");
    }
}
