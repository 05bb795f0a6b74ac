using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Backends;

namespace Cairn.Pg.Scrub;

/// <summary>Compares the replicas' scrub maps of one chunk.</summary>
internal static class ScrubMapComparer
{
    /// <param name="maps">The scrub maps by OSD, including the primary's own. Their entries are sorted.</param>
    /// <param name="isRemoved">Returns whether the object is removed according to the log.</param>
    public static IReadOnlyList<InconsistentObject> Compare(
        PoolBackend backend,
        ImmutableSortedDictionary<PeerId, IReadOnlyList<ScrubEntry>> maps,
        Func<ObjectId, bool> isRemoved
    )
    {
        var byObject = new SortedDictionary<ObjectId, SortedDictionary<PeerId, ScrubEntry>>();
        foreach (var (osd, entries) in maps)
        {
            foreach (ScrubEntry entry in entries)
            {
                if (!byObject.TryGetValue(entry.Object, out SortedDictionary<PeerId, ScrubEntry>? copies))
                {
                    byObject[entry.Object] = copies = [];
                }

                copies[osd] = entry;
            }
        }

        var found = new List<InconsistentObject>();
        foreach (var (id, copies) in byObject)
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

    /// <summary>Compares the scrub results of all replicas of an object, which must be identical.</summary>
    /// <returns>The inconsistency, or null if there is none.</returns>
    public static InconsistentObject? CompareCopies(
        ObjectId id,
        PeerId primary,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    )
    {
        ScrubEntry? good = SelectAuthoritative(primary, copies);
        var bad = ImmutableSortedDictionary.CreateBuilder<PeerId, ScrubErrors>();
        PeerId? source = null;
        foreach (PeerId osd in all)
        {
            ScrubErrors errors =
                !copies.TryGetValue(osd, out ScrubEntry copy) ? ScrubErrors.Missing
                : copy.ReadFailed ? ScrubErrors.ReadError
                : good is { } reference ? CompareEntries(copy, reference)
                : ScrubErrors.None;
            if (errors != ScrubErrors.None)
            {
                bad[osd] = errors;
            }
            else if (source is null || osd == primary)
            {
                source = osd;
            }
        }

        return bad.Count == 0
            ? null
            : new InconsistentObject(id, source, good?.Version ?? Eversion.Zero, bad.ToImmutable());
    }

    /// <summary>
    /// Whether the two most common contents have the same version and the same number of readable copies.
    /// </summary>
    public static bool IsTied(IEnumerable<ScrubEntry> copies)
    {
        List<(int Votes, Eversion Version)> ranking = copies
            .Where(static copy => !copy.ReadFailed)
            .GroupBy(static copy => copy)
            .Select(static same => (same.Count(), same.Key.Version))
            .OrderDescending()
            .ToList();
        return ranking.Count > 1 && ranking[0] == ranking[1];
    }

    /// <summary>
    /// Selects the entry that most readable replicas agree on. Ties go to the newest version, then to the primary.
    /// </summary>
    private static ScrubEntry? SelectAuthoritative(PeerId primary, SortedDictionary<PeerId, ScrubEntry> copies)
    {
        var readable = copies.Where(static c => !c.Value.ReadFailed).ToList();
        return readable.Count == 0
            ? null
            : readable
                .GroupBy(static c => c.Value)
                .OrderByDescending(static g => g.Count())
                .ThenByDescending(static g => g.Key.Version)
                .ThenByDescending(g => g.Any(c => c.Key == primary))
                .First()
                .Key;
    }

    private static ScrubErrors CompareEntries(ScrubEntry copy, ScrubEntry good)
    {
        ScrubErrors errors = ScrubErrors.None;
        errors |= copy.Version != good.Version ? ScrubErrors.VersionMismatch : 0;
        errors |= copy.Size != good.Size ? ScrubErrors.SizeMismatch : 0;
        errors |= copy.XattrDigest != good.XattrDigest ? ScrubErrors.XattrMismatch : 0;
        errors |= copy.OmapDigest != good.OmapDigest ? ScrubErrors.OmapMismatch : 0;
        errors |= copy.DataDigest != good.DataDigest ? ScrubErrors.DataMismatch : 0;
        return errors;
    }

    private static InconsistentObject CreateUnexpectedObjectError(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies
    ) =>
        new(
            id,
            null,
            Eversion.Zero,
            copies.Keys.ToImmutableSortedDictionary(static o => o, static _ => ScrubErrors.Unexpected)
        );
}
