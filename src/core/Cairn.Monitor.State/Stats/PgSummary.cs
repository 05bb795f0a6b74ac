using System.Runtime.InteropServices;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>Aggregated statistics of a set of PGs.</summary>
public sealed class PgSummary
{
    private readonly Dictionary<string, uint> _states = new(StringComparer.Ordinal);

    public uint Pgs { get; private set; }

    public ulong Objects { get; private set; }

    public ulong Bytes { get; private set; }

    /// <summary>The part of <see cref="Bytes"/> that only snapshots reference.</summary>
    public ulong SnapshotBytes { get; private set; }

    /// <summary>The part of <see cref="Bytes"/> that is object names, xattrs and omaps.</summary>
    public ulong MetadataBytes { get; private set; }

    public ulong Degraded { get; private set; }

    public ulong Misplaced { get; private set; }

    public ulong Unfound { get; private set; }

    public ulong Copies { get; private set; }

    /// <summary>The PG counts by state, most frequent first.</summary>
    public IEnumerable<KeyValuePair<string, uint>> States =>
        _states.OrderByDescending(static s => s.Value).ThenBy(static s => s.Key, StringComparer.Ordinal);

    public static PgSummary Compute(IEnumerable<PgView> views)
    {
        PgSummary summary = new();
        foreach (PgView view in views)
        {
            summary.Add(view);
        }

        return summary;
    }

    private void Add(PgView view)
    {
        Pgs++;
        ref uint pgsInState = ref CollectionsMarshal.GetValueRefOrAddDefault(_states, view.State, out _);
        pgsInState++;

        PgStat? stat = view.Stat;
        if (stat is null)
        {
            return;
        }

        Objects += stat.Objects;
        Bytes += stat.Bytes;
        SnapshotBytes += stat.SnapshotBytes;
        MetadataBytes += stat.MetadataBytes;
        Degraded += stat.ObjectsDegraded;
        Misplaced += stat.ObjectsMisplaced;
        Unfound += stat.ObjectsUnfound;
        Copies += stat.ObjectCopies;
    }
}
