using Cairn.Backups;
using Cairn.Simulation.VolumeLosses;
using Cairn.Simulation.Volumes;
using Cairn.Volumes.Copying;

namespace Cairn.Simulation.Backups;

/// <summary>The content of all volumes when a snapshot was taken.</summary>
/// <param name="Number">A later instant has a higher number.</param>
/// <param name="Policy">The policy that has taken the snapshot, or an empty string.</param>
/// <param name="Images">The content of each volume, by the ID of its chain.</param>
internal sealed record Instant(int Number, string Policy, Dictionary<string, SparseImage> Images);

/// <summary>Knows what each backup must contain, and which ones must still exist.</summary>
internal sealed class BackupModel(IReadOnlyList<BackupGuest> guests)
{
    /// <summary>The length of the end of a snapshot's name that identifies it.</summary>
    public const int KeyDigits = 8;

    private readonly Dictionary<string, Instant> _instants = [];
    private readonly SortedDictionary<string, BackupInfo> _acknowledged = new(StringComparer.Ordinal);
    private readonly HashSet<string> _released = [];

    /// <summary>The backups that a command has reported as created, and that were neither removed nor expired.</summary>
    public BackupInfo[] Retained => [.. _acknowledged.Values.Where(backup => !_released.Contains(backup.Id))];

    public static string GetChain(BackupGuest guest) => BackupChain.GetChainId(guest.Info.OriginalId);

    /// <summary>Records the present content for a snapshot whose name will end with some digits.</summary>
    public void AddInstant(string digits, string policy, int round) =>
        _instants[digits] = new Instant(round, policy, guests.ToDictionary(GetChain, static guest => guest.Image));

    public Instant GetInstant(BackupInfo backup) => _instants[backup.Snapshot[^KeyDigits..]];

    public void Acknowledge(BackupInfo backup) => _acknowledged[backup.Id] = backup;

    /// <summary>Records that a backup may be deleted from now on.</summary>
    public void Release(string id) => _released.Add(id);

    /// <summary>Restores a backup, and requires each block outside of the skipped ranges to be correct.</summary>
    /// <returns>The error with which the restore has failed, or null.</returns>
    public async Task<string?> RestoreAsync(BackupRepository repository, BackupInfo backup, LostRanges? skipped = null)
    {
        Dictionary<long, long> restored = [];
        ExtentSource source;
        try
        {
            source = repository.CreateSource(backup, startOffset: 0, skipped);
            await foreach (ExtentBatch batch in source.ListBatches(CancellationToken.None))
            {
                foreach ((int position, long tag) in Blocks.Decode(batch.Data.Span).Index())
                {
                    restored[(batch.Offset / Blocks.Bytes) + position] = tag;
                }
            }
        }
        catch (BackupException e)
        {
            return e.Message;
        }

        RequireContent(backup, source.Size, restored, skipped?.ToList() ?? []);
        return null;
    }

    private void RequireContent(
        BackupInfo backup,
        long size,
        Dictionary<long, long> restored,
        IReadOnlyList<LostRange> lost
    )
    {
        const string Property = "a restore returns no wrong bytes";

        SparseImage image = GetInstant(backup).Images[backup.Chain];
        if (size != image.SizeBlocks * Blocks.Bytes)
        {
            throw new ViolationException(Property, $"{backup.Id} has {size} bytes, not {image.SizeBlocks} blocks");
        }

        foreach (long block in image.Tags.Keys.Union(restored.Keys))
        {
            long offset = block * Blocks.Bytes;
            bool isLost = lost.Any(range => offset >= range.Offset && offset < range.Offset + range.Length);
            long expected = isLost ? 0 : image.Tags.GetValueOrDefault(block);
            long actual = restored.GetValueOrDefault(block);
            if (actual != expected)
            {
                throw new ViolationException(Property, $"block {block} of {backup.Id} is {actual}, not {expected}");
            }
        }
    }
}
