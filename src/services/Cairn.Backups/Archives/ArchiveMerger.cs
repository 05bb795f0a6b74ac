using System.Text;

namespace Cairn.Backups.Archives;

/// <summary>Merges keys of a bucket into the pages of an earlier backup, and passes the result to a draft.</summary>
/// <param name="keys">
/// In the order of their UTF-8 bytes: all keys if <see cref="ArchiveBase.NeedsComparison"/>, or else the changed ones.
/// </param>
internal sealed class ArchiveMerger(
    BackupChain chain,
    ArchiveBase basis,
    ArchiveDraft draft,
    KeyArchiver archiver,
    IAsyncEnumerator<string> keys
)
{
    /// <summary>The number of keys that are read at the same time.</summary>
    public const int BatchKeys = 32;

    private readonly ArchiveReader _reader = new(chain, basis.Segments);

    /// <summary>The next key to read, or null after the last.</summary>
    private string? _next;

    /// <exception cref="BackupException">Without a comparison of all keys, a damaged page is an error.</exception>
    public async Task RunAsync(CancellationToken token)
    {
        if (basis.NeedsComparison)
        {
            draft.ReleaseAll();
        }

        await AdvanceAsync();

        // Without any page, there is a single range.
        for (int position = 0; position < Math.Max(basis.Header.Pages.Count, 1); position++)
        {
            await MergeRangeAsync(position, token);
        }
    }

    private static bool IsBefore(string key, string other) =>
        Encoding.UTF8.GetBytes(key).AsSpan().SequenceCompareTo(Encoding.UTF8.GetBytes(other)) < 0;

    private async Task AdvanceAsync() => _next = await keys.MoveNextAsync() ? keys.Current : null;

    private bool HasKeyBefore(string? limit) => _next is not null && (limit is null || IsBefore(_next, limit));

    /// <summary>Merges the keys that precede the next page into one page.</summary>
    private async Task MergeRangeAsync(int position, CancellationToken token)
    {
        ArchiveHeader.Types.Page? page = basis.Header.Pages.ElementAtOrDefault(position);
        string? limit = basis.Header.Pages.ElementAtOrDefault(position + 1)?.FirstKey;

        bool isTouched = basis.NeedsComparison || draft.HasOpenKeys || HasKeyBefore(limit);
        if (page is not null && !isTouched)
        {
            draft.Inherit(page);
            return;
        }

        IList<ArchivedKey> oldKeys = page is null ? [] : await ReleasePageAsync(page, token);
        Dictionary<string, ArchivedKey> oldByKey = oldKeys.ToDictionary(static old => old.Key);
        Queue<ArchivedKey> unmerged = new(oldKeys);
        while (HasKeyBefore(limit))
        {
            List<string> batch = await TakeBatchAsync(limit);
            KeyReading[] readings = await Task.WhenAll(
                batch.Select(key => archiver.ReadAsync(key, oldByKey.GetValueOrDefault(key), token))
            );
            chain.OnStep();

            foreach (KeyReading reading in readings)
            {
                await MergeKeyAsync(reading, unmerged, token);
                if (draft.IsCheckpointDue)
                {
                    await draft.WriteCheckpointAsync(unmerged, basis.Header.Pages.Skip(position + 1), token);
                }
            }
        }

        while (unmerged.Count > 0)
        {
            await PassUnlistedAsync(unmerged.Dequeue(), token);
        }

        await draft.EndRangeAsync(page, oldKeys, token);
    }

    private async Task<List<string>> TakeBatchAsync(string? limit)
    {
        List<string> batch = [];
        while (batch.Count < BatchKeys && HasKeyBefore(limit))
        {
            batch.Add(_next!);
            await AdvanceAsync();
        }

        return batch;
    }

    private async Task MergeKeyAsync(KeyReading reading, Queue<ArchivedKey> unmerged, CancellationToken token)
    {
        while (unmerged.Count > 0 && IsBefore(unmerged.Peek().Key, reading.Key))
        {
            await PassUnlistedAsync(unmerged.Dequeue(), token);
        }

        if (unmerged.Count > 0 && unmerged.Peek().Key == reading.Key)
        {
            unmerged.Dequeue();
        }

        ArchivedKey entry = await archiver.StoreAsync(reading, token);
        if (entry.Versions.Count > 0)
        {
            await draft.AddAsync(entry, token);
        }
    }

    /// <summary>An old key that is not listed is unchanged, unless all keys are listed. Then it has been deleted.</summary>
    private Task PassUnlistedAsync(ArchivedKey old, CancellationToken token) =>
        basis.NeedsComparison ? Task.CompletedTask : draft.AddAsync(old, token);

    private async Task<IList<ArchivedKey>> ReleasePageAsync(ArchiveHeader.Types.Page page, CancellationToken token)
    {
        try
        {
            ArchivePage content = await _reader.ReadPageAsync(page.Number, token);
            if (!basis.NeedsComparison)
            {
                draft.Release(content.Keys);
            }

            return content.Keys;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt && basis.NeedsComparison)
        {
            // The keys of a damaged page are stored again from the bucket.
            return [];
        }
    }
}
