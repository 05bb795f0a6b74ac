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
        OsdId primary, ImmutableSortedDictionary<OsdId, IReadOnlyList<ScrubEntry>> maps, Func<ObjectId, bool> isRemoved)
    {
        var byObject = new SortedDictionary<ObjectId, SortedDictionary<OsdId, ScrubEntry>>();
        foreach (var (osd, entries) in maps)
        {
            foreach (ScrubEntry entry in entries)
            {
                if (!byObject.TryGetValue(entry.Object, out SortedDictionary<OsdId, ScrubEntry>? copies))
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
                : ReplicatedBackend.FindInconsistency(id, primary, copies, maps.Keys);
            if (result is not null)
            {
                found.Add(result);
            }
        }

        return found;
    }

    private static InconsistentObject CreateUnexpectedObjectError(ObjectId id, SortedDictionary<OsdId, ScrubEntry> copies) =>
        new(id, null, Eversion.Zero, copies.Keys.ToImmutableSortedDictionary(static o => o, static _ => ScrubErrors.Unexpected));
}
