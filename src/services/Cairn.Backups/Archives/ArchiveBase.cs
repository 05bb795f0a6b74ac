using Cairn.Backups.Format;
using Cairn.Backups.Verification;

namespace Cairn.Backups.Archives;

/// <summary>What the backup of a bucket builds on: its parent, the checkpoint of an interrupted attempt, or nothing.</summary>
/// <param name="Segments">The segments that it may inherit.</param>
internal sealed record ArchiveBase(ArchiveHeader Header, SegmentObjects[] Segments)
{
    /// <summary>Whether the header may refer to missing segments, or has no live bytes, so that all keys must be compared.</summary>
    public bool NeedsComparison { get; init; }

    /// <summary>The interrupted attempts that own some of the segments, or the checkpoint.</summary>
    public string[] Attempts { get; init; } = [];

    public static ArchiveBase CreateEmpty() => new(new ArchiveHeader(), Segments: []) { NeedsComparison = true };

    /// <returns>Null if the backup's manifest or header is damaged.</returns>
    public static async Task<ArchiveBase?> TryReadAsync(BackupChain chain, string name, CancellationToken token)
    {
        try
        {
            SegmentObjects[] segments = [.. await chain.ReadParentManifestAsync(name, token)];
            ArchiveHeader header = await new ArchiveReader(chain, segments).ReadHeaderAsync(token);
            return new ArchiveBase(header, segments);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return null;
        }
    }

    /// <summary>Returns the last intact checkpoint of an attempt, or of those that it has resumed, or null.</summary>
    /// <param name="parent">The content of the attempt's parent.</param>
    public static async Task<ArchiveBase?> FindCheckpointAsync(
        BackupChain chain,
        BackupInfo interrupted,
        ArchiveBase parent,
        CancellationToken token
    )
    {
        HashSet<(string, long)> inherited =
        [
            .. parent.Segments.Select(static segment => (segment.Owner, segment.Number)),
        ];
        string[] attempts = [.. interrupted.Record!.Resumes, interrupted.Name];
        HashSet<DataFile> files = [];
        foreach (string attempt in attempts)
        {
            List<string> listed = await chain.ListDataAsync(attempt, token);
            files.UnionWith(listed.Select(file => new DataFile(attempt, file)));
        }

        foreach (SegmentObjects candidate in ListHeaders(files).OrderByDescending(static header => header.Number))
        {
            ArchiveHeader? header = await TryReadHeaderAsync(chain, candidate, token);
            if (header?.Checkpoint is null)
            {
                continue;
            }

            // The parent's manifest keeps its segments. Those of earlier attempts may have been lost or collected.
            SegmentObjects[] segments = [.. SegmentObjects.Decode(header.Checkpoint).Where(IsAvailable)];
            IEnumerable<string> owners = segments.Select(static segment => segment.Owner).Append(candidate.Owner);
            return new ArchiveBase(header, segments)
            {
                NeedsComparison = true,
                Attempts = [.. attempts.Intersect(owners)],
            };
        }

        return null;

        bool IsAvailable(SegmentObjects segment) =>
            inherited.Contains((segment.Owner, segment.Number))
            || BackupRecorder.ListOwnFiles(segment).All(file => files.Contains(new DataFile(segment.Owner, file)));
    }

    /// <summary>Leaves out the segments that are damaged or mostly dead. Their versions are then stored again.</summary>
    public async Task<ArchiveBase> RetireSegmentsAsync(
        BackupChain chain,
        SuspectObjects suspects,
        CancellationToken token
    )
    {
        HashSet<long> retired = [.. FindSparseSegments()];

        ArchiveReader reader = new(chain, Segments);
        foreach (SegmentObjects segment in Segments.Where(segment => ChainObject.List(segment).Any(suspects.Contains)))
        {
            if (!await reader.IsIntactAsync(segment.Number, token))
            {
                retired.Add(segment.Number);
            }
        }

        return this with
        {
            Segments = [.. Segments.Where(segment => !retired.Contains(segment.Number))],
            NeedsComparison = NeedsComparison || retired.Count > 0,
        };
    }

    private static IEnumerable<SegmentObjects> ListHeaders(IEnumerable<DataFile> files)
    {
        foreach (DataFile file in files)
        {
            if (
                file.Name.Split('.') is [string digits, "index"]
                && long.TryParse(digits, out long number)
                && number >= ArchiveOptions.FirstHeaderNumber
            )
            {
                yield return new SegmentObjects(number, file.Owner, Packs: []);
            }
        }
    }

    private static async Task<ArchiveHeader?> TryReadHeaderAsync(
        BackupChain chain,
        SegmentObjects segment,
        CancellationToken token
    )
    {
        try
        {
            return await new ArchiveReader(chain, [segment]).ReadHeaderAsync(token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return null;
        }
    }

    /// <summary>
    /// Once more than half of all data is dead, returns the segments of which that is true. Storing their live data again
    /// therefore costs less than the deletions that have made it necessary.
    /// </summary>
    private IEnumerable<long> FindSparseSegments()
    {
        long bytes = Header.Data.Sum(static data => data.Bytes);
        long liveBytes = Header.Data.Sum(static data => data.LiveBytes);
        if (Header.Checkpoint is not null || 2 * liveBytes >= bytes)
        {
            return [];
        }

        return Header.Data.Where(static data => 2 * data.LiveBytes < data.Bytes).Select(static data => data.Number);
    }
}
