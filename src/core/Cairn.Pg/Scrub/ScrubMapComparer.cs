using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Backends;

namespace Cairn.Pg.Scrub;

/// <summary>Compares the replicas' scrub maps of one chunk.</summary>
internal static class ScrubMapComparer
{
    /// <summary>Returns the objects whose copies differ, in order.</summary>
    /// <param name="maps">The scrub maps by OSD, including the primary's own. Their entries are sorted.</param>
    /// <param name="isRemoved">Returns whether the object is removed according to the log.</param>
    public static IReadOnlyList<InconsistentObject> Compare(
        PoolBackend backend,
        ImmutableSortedDictionary<PeerId, IReadOnlyList<ScrubEntry>> maps,
        Func<ObjectId, bool> isRemoved
    )
    {
        var found = new List<InconsistentObject>();
        foreach (var (id, copies) in GroupByObject(maps))
        {
            InconsistentObject? result = isRemoved(id)
                ? CreateUnexpectedObjectError(id, copies)
                : backend.FindInconsistency(id, copies, maps.Keys);
            if (result is not null)
            {
                found.Add(result);
            }
        }

        return found;
    }

    /// <summary>
    /// Compares the scrub results of all replicas of an object, which must be identical. An erasure-coded pool compares
    /// the metadata of its shards, including their xattrs, in the same way.
    /// </summary>
    /// <param name="id">The object.</param>
    /// <param name="primary">The primary, whose copy is preferred among equally good ones.</param>
    /// <param name="copies">The scrub entry of each replica that has the object.</param>
    /// <param name="all">All replicas that were scrubbed, including any that lack the object.</param>
    /// <returns>The inconsistency, or null if there is none.</returns>
    public static InconsistentObject? CompareCopies(
        ObjectId id,
        PeerId primary,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    )
    {
        ScrubEntry? authoritative = SelectAuthoritative(primary, copies);
        var errorsByOsd = ImmutableSortedDictionary.CreateBuilder<PeerId, ScrubErrors>();

        // The source for a repair is the primary if its copy is good, and otherwise the first OSD with a good copy.
        PeerId? repairSource = null;
        foreach (PeerId osd in all)
        {
            ScrubErrors errors = FindErrors(osd, copies, authoritative);
            if (errors != ScrubErrors.None)
            {
                errorsByOsd[osd] = errors;
            }
            else if (repairSource is null || osd == primary)
            {
                repairSource = osd;
            }
        }

        if (errorsByOsd.Count == 0)
        {
            return null;
        }

        Eversion version = authoritative?.Version ?? Eversion.Zero;
        return new InconsistentObject(id, repairSource, version, errorsByOsd.ToImmutable());
    }

    /// <summary>
    /// Whether the two most common contents have the same version and the same number of readable copies.
    /// </summary>
    public static bool IsTied(IEnumerable<ScrubEntry> copies)
    {
        var identicalCopies = copies.Where(static copy => !copy.ReadFailed).GroupBy(static copy => copy);
        List<(int Votes, Eversion Version)> ranking = identicalCopies
            .Select(static group => (group.Count(), group.Key.Version))
            .OrderDescending()
            .ToList();
        return ranking.Count > 1 && ranking[0] == ranking[1];
    }

    private static SortedDictionary<ObjectId, SortedDictionary<PeerId, ScrubEntry>> GroupByObject(
        ImmutableSortedDictionary<PeerId, IReadOnlyList<ScrubEntry>> maps
    )
    {
        var byObject = new SortedDictionary<ObjectId, SortedDictionary<PeerId, ScrubEntry>>();
        foreach (var (osd, entries) in maps)
        {
            foreach (ScrubEntry entry in entries)
            {
                if (!byObject.TryGetValue(entry.Object, out SortedDictionary<PeerId, ScrubEntry>? copies))
                {
                    copies = [];
                    byObject[entry.Object] = copies;
                }

                copies[osd] = entry;
            }
        }

        return byObject;
    }

    /// <summary>
    /// Selects the entry that most readable replicas agree on. Ties go to the newest version, then to the primary.
    /// </summary>
    /// <returns>Null if no copy is readable.</returns>
    private static ScrubEntry? SelectAuthoritative(PeerId primary, SortedDictionary<PeerId, ScrubEntry> copies)
    {
        var readable = copies.Where(static copy => !copy.Value.ReadFailed).ToList();
        if (readable.Count == 0)
        {
            return null;
        }

        var osdsByEntry = readable.GroupBy(static copy => copy.Value, static copy => copy.Key);
        var bestFirst = osdsByEntry
            .OrderByDescending(static osds => osds.Count())
            .ThenByDescending(static osds => osds.Key.Version)
            .ThenByDescending(osds => osds.Contains(primary));
        return bestFirst.First().Key;
    }

    /// <summary>Determines what is wrong with one OSD's copy.</summary>
    private static ScrubErrors FindErrors(
        PeerId osd,
        SortedDictionary<PeerId, ScrubEntry> copies,
        ScrubEntry? authoritative
    )
    {
        if (!copies.TryGetValue(osd, out ScrubEntry copy))
        {
            return ScrubErrors.Missing;
        }

        if (copy.ReadFailed)
        {
            return ScrubErrors.ReadError;
        }

        return authoritative is null ? ScrubErrors.None : CompareEntries(copy, authoritative.Value);
    }

    private static ScrubErrors CompareEntries(ScrubEntry copy, ScrubEntry good)
    {
        ScrubErrors errors = ScrubErrors.None;
        if (copy.Version != good.Version)
        {
            errors |= ScrubErrors.VersionMismatch;
        }

        if (copy.Size != good.Size)
        {
            errors |= ScrubErrors.SizeMismatch;
        }

        if (copy.XattrDigest != good.XattrDigest)
        {
            errors |= ScrubErrors.XattrMismatch;
        }

        if (copy.OmapDigest != good.OmapDigest)
        {
            errors |= ScrubErrors.OmapMismatch;
        }

        if (copy.DataDigest != good.DataDigest)
        {
            errors |= ScrubErrors.DataMismatch;
        }

        return errors;
    }

    private static InconsistentObject CreateUnexpectedObjectError(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies
    )
    {
        var errorsByOsd = copies.Keys.ToImmutableSortedDictionary(
            static osd => osd,
            static _ => ScrubErrors.Unexpected
        );
        return new InconsistentObject(id, AuthoritativeOsd: null, Eversion.Zero, errorsByOsd);
    }
}
