using System.Collections.Concurrent;
using Cairn.Backups.Format;

namespace Cairn.Backups.Verification;

/// <summary>What reading one backup has shown.</summary>
/// <param name="Problem">The first reason why it cannot be restored, or null if it can.</param>
/// <param name="Damaged">
/// All of its indexes and packs that are missing or corrupt, and the packs of such an index.
/// </param>
internal sealed record BackupFindings(BackupInfo Backup, string? Problem, ChainObject[] Damaged)
{
    /// <summary>Whether the problem is in the start record or the manifest, so that no data has been read.</summary>
    public bool HasDamagedRecords => Problem is not null && Damaged.Length == 0;
}

/// <summary>Reads and checks backups of one volume. An object that several of them share is read once.</summary>
/// <param name="isKnownIntact">Selects the objects that an earlier check has read, which are not read again.</param>
internal sealed class ChainVerifier(
    BackupChain chain,
    VerificationProgress progress,
    Func<ChainObject, bool> isKnownIntact
)
{
    /// <summary>The objects that have been read. The value is their damage, or null if they are intact.</summary>
    private readonly ConcurrentDictionary<ChainObject, string?> _results = [];

    public async Task<BackupFindings> VerifyAsync(BackupInfo backup, CancellationToken token)
    {
        string? defect = backup.FindDefect();
        if (defect is not null)
        {
            return new BackupFindings(backup, defect, Damaged: []);
        }

        SegmentObjects[] segments;
        try
        {
            segments = [.. await chain.ReadManifestAsync(backup.Name, token)];
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return new BackupFindings(backup, e.Message, Damaged: []);
        }

        List<ChainObject> damaged = [];
        foreach ((int position, SegmentObjects segment) in segments.Index())
        {
            await VerifySegmentAsync(segment, backup.IndexLimit, token);

            // The packs of a damaged index have not been read, so a later check must not take them for intact.
            ChainObject[] objects = [.. ChainObject.List(segment)];
            bool isIndexDamaged = IsDamaged(objects[0]);
            damaged.AddRange(isIndexDamaged ? objects : objects.Where(IsDamaged));
            progress.SetSegments(done: position + 1, segments.Length);
        }

        string? problem = damaged.Count == 0 ? null : _results[damaged[0]];
        return new BackupFindings(backup, problem, [.. damaged]);
    }

    private bool IsDamaged(ChainObject candidate) => _results.GetValueOrDefault(candidate) is not null;

    private bool MustBeRead(ChainObject candidate) => !_results.ContainsKey(candidate) && !isKnownIntact(candidate);

    /// <summary>Reads the objects of a segment about which nothing is known yet.</summary>
    private async Task VerifySegmentAsync(SegmentObjects segment, long volumeSize, CancellationToken token)
    {
        ChainObject indexObject = new(segment.Owner, segment.Number, ChainObject.Index);
        if (IsDamaged(indexObject) || !ChainObject.List(segment).Any(MustBeRead))
        {
            return;
        }

        SegmentIndex index;
        try
        {
            index = await chain.ReadIndexAsync(segment.Owner, segment.Number, volumeSize, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            _results[indexObject] = e.Message;
            return;
        }

        // A restore follows the index, but the collector keeps only what the manifest lists.
        IEnumerable<ChainObject> indexed = index.Packs.Select(pack => ChainObject.Of(segment.Number, pack));
        if (indexed.Except(ChainObject.List(segment)).Any())
        {
            _results[indexObject] = $"the index of segment {segment.Number} does not match the manifest";
            return;
        }

        _results[indexObject] = null;
        var unread = index.Packs.Where(pack => MustBeRead(ChainObject.Of(segment.Number, pack))).ToArray();
        await BackupChain.ForEachAsync(unread, (pack, limit) => VerifyPackAsync(segment.Number, pack, limit), token);
    }

    private async Task VerifyPackAsync(long segment, SegmentIndex.Types.Pack pack, CancellationToken token)
    {
        ChainObject packObject = ChainObject.Of(segment, pack);
        try
        {
            byte[] data = await chain.ReadPackAsync(segment, pack, token);
            progress.AddBytes(data.Length);
            _results[packObject] = null;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            _results[packObject] = e.Message;
        }
    }
}
