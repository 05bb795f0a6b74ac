using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Backups.Format;

namespace Cairn.Backups;

/// <summary>
/// Makes one attempt to back up a snapshot. To resume another attempt, it adopts that one's finished segments.
/// </summary>
/// <param name="parent">The backup to build on, or null for a full one.</param>
/// <param name="progress">Receives the bytes that have been read.</param>
internal sealed class BackupWriter(
    BackupChain chain,
    Volume source,
    BackupInfo? parent,
    DutyCycle pace,
    IProgress<long>? progress
)
{
    private const int SegmentsInFlight = 4;
    private const int ReadsInFlight = 16;

    private readonly ConcurrentDictionary<long, SegmentObjects> _segments = [];
    private long _readBytes;
    private long _storedBytes;

    public required Volume? ParentSnapshot { get; init; }

    /// <param name="interrupted">An earlier attempt with the same snapshot and parent.</param>
    public async Task<BackupResult> RunAsync(
        string name,
        StartRecord record,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        Dictionary<long, SegmentObjects> adopted = await FindFinishedSegmentsAsync(interrupted, token);
        record.Resumes.AddRange(adopted.Values.Select(static segment => segment.Owner).Distinct());
        (BackupInfo backup, _storedBytes) = await chain.StartAsync(name, record, interrupted?.Name ?? "", token);
        foreach (SegmentObjects segment in (await ReadParentAsync(name, interrupted, token)).Concat(adopted.Values))
        {
            _segments[segment.Number] = segment;
        }

        if (interrupted is not null)
        {
            // An attempt that finished no segment is deleted now, or one that keeps failing would fill the target.
            await chain.RemoveAsync(interrupted.Name, token);
            List<string> files = record.Resumes.Contains(interrupted.Name)
                ? []
                : await chain.ListDataAsync(interrupted.Name, token);
            await chain.DeleteDataAsync(interrupted.Name, files, token);
        }

        await Parallel.ForEachAsync(
            ListChangesAsync(token).Where(segment => !adopted.ContainsKey(segment.Number)),
            BackupChain.InParallel(token, SegmentsInFlight),
            async (segment, limit) => await WriteSegmentAsync(name, segment.Number, segment.Changes, limit)
        );

        // Neither the data nor the list of changes can be trusted if a snapshot has been removed by force.
        await Task.WhenAll(source.RefreshAsync(token), ParentSnapshot?.RefreshAsync(token) ?? Task.CompletedTask);
        await RequireStoredAsync(name, token);
        _storedBytes += await chain.WriteManifestAsync(
            name,
            _segments.Values.Where(s => s.Number * SegmentMap.Bytes < source.Size),
            token
        );
        if (!await chain.ExistsAsync(name, token))
        {
            throw await AbandonAsync(name, token);
        }

        _storedBytes += await chain.FinishAsync(name, token);
        BackupInfo finished = backup with { IsComplete = true, HasBothRecords = true };
        return new(finished, parent is null, interrupted is not null, _readBytes, _storedBytes);
    }

    /// <summary>
    /// Reads the parent's manifest. Whatever exists after the start record has been written is safe from collectors.
    /// </summary>
    private async Task<IEnumerable<SegmentObjects>> ReadParentAsync(
        string name,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        if (interrupted is not null && !await chain.ExistsAsync(interrupted.Name, token))
        {
            throw await AbandonAsync(name, token);
        }

        try
        {
            return parent is null ? [] : await chain.ReadParentManifestAsync(parent.Name, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            BackupException removed = await AbandonAsync(name, token);
            throw (await chain.ListAsync(token)).Any(backup => backup.IsComplete && backup.Id == parent!.Id)
                ? e
                : removed;
        }
    }

    private async Task<BackupException> AbandonAsync(string name, CancellationToken token)
    {
        await chain.RemoveAsync(name, token);
        return new(
            ErrorCode.ConcurrentChange,
            "the backup, or the one that it builds on, was removed before it was complete; try again"
        );
    }

    /// <summary>A target can lose a write that it has acknowledged.</summary>
    private async Task RequireStoredAsync(string name, CancellationToken token)
    {
        string? lost = _segments
            .Values.Where(s => s.Owner == name && s.Packs.Length > 0)
            .SelectMany(s =>
                s.Packs.Where(p => p.Owner == name).Select(p => $"{s.Number}.{p.Number}").Append($"{s.Number}.index")
            )
            .Except(await chain.ListDataAsync(name, token))
            .FirstOrDefault();
        _ = lost is null
            ? 0
            : throw new BackupException(
                ErrorCode.IoError,
                $"the target has lost {name}/{lost}, which was just written"
            );
    }

    private async Task<Dictionary<long, SegmentObjects>> FindFinishedSegmentsAsync(
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        ConcurrentDictionary<long, SegmentObjects> finished = [];
        foreach (string owner in interrupted?.Record!.Resumes.Append(interrupted.Name) ?? [])
        {
            HashSet<string> files = [.. await chain.ListDataAsync(owner, token)];
            await Parallel.ForEachAsync(files, BackupChain.InParallel(token), async (file, limit) =>
            {
                try
                {
                    if (
                        file.Split('.') is [var text, "index"]
                        && long.TryParse(text, out long number)
                        && await chain.ReadIndexAsync(owner, number, source.Size, limit) is var index
                        && index.Packs.All(pack => pack.Owner != owner || files.Contains($"{number}.{pack.Number}"))
                    )
                    {
                        finished[number] = SegmentObjects.From(number, owner, index);
                    }
                }
                catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
                {
                    // The segment is written again.
                }
            });
        }

        return new(finished);
    }

    /// <summary>Lists the changes by segment, relative to its start.</summary>
    private async IAsyncEnumerable<(long Number, List<VolumeExtent> Changes)> ListChangesAsync(
        [EnumeratorCancellation] CancellationToken token
    )
    {
        // If the volume has shrunk, the rest of its last segment must not reappear when it grows again.
        long end = Math.Min(
            parent?.Size ?? 0,
            (source.Size + SegmentMap.Bytes - 1) / SegmentMap.Bytes * SegmentMap.Bytes
        );
        await using IAsyncEnumerator<VolumeExtent> extents = source
            .MapChangesAsync(ParentSnapshot?.Info.SnapshotId, 0, source.Size, token)
            .Append(new(source.Size, end - source.Size, IsData: false))
            .GetAsyncEnumerator(token);
        (long number, List<VolumeExtent> changes) = (0, []);
        while (await pace.RunAsync(() => extents.MoveNextAsync().AsTask(), token))
        {
            for (
                long at = extents.Current.Offset, left = extents.Current.Length, length;
                left > 0;
                at += length, left -= length
            )
            {
                if (at / SegmentMap.Bytes != number && changes.Count > 0)
                {
                    yield return (number, changes);
                    changes = [];
                }

                (number, long offset) = Math.DivRem(at, SegmentMap.Bytes);
                changes.Add(new(offset, length = Math.Min(left, SegmentMap.Bytes - offset), extents.Current.IsData));
            }
        }

        if (changes.Count > 0)
        {
            yield return (number, changes);
        }
    }

    private async Task WriteSegmentAsync(string name, long number, List<VolumeExtent> changes, CancellationToken token)
    {
        string? owner = _segments.GetValueOrDefault(number)?.Owner;
        SegmentMap map = new(owner is null ? new() : await chain.ReadIndexAsync(owner, number, parent!.Size, token));
        int[] pending = map.Apply(changes);
        byte[] buffer = new byte[Math.Min(pending.Length, SegmentMap.PackBlocks) * SegmentMap.BlockBytes];
        foreach ((int pack, int[] blocks) in pending.Chunk(SegmentMap.PackBlocks).Index())
        {
            Func<CancellationToken, Task<int>>? upload = await pace.RunAsync(
                async () =>
                {
                    List<int> used = await ReadAsync(number, blocks, buffer, token);
                    map.Add(
                        new()
                        {
                            Owner = name,
                            Number = pack,
                            Blocks = used.Count,
                        },
                        used
                    );
                    return used.Count == 0
                        ? null
                        : chain.EncodePack(name, number, pack, buffer.AsSpan(0, used.Count * SegmentMap.BlockBytes));
                },
                token
            );
            Interlocked.Add(ref _storedBytes, upload is null ? 0 : await upload(token));
            Interlocked.Add(ref _readBytes, blocks.Length * SegmentMap.BlockBytes);
            progress?.Report(blocks.Length * SegmentMap.BlockBytes);
        }

        SegmentIndex index = map.ToIndex();
        Interlocked.Add(
            ref _storedBytes,
            index.Packs.Count == 0 ? 0 : await chain.WriteIndexAsync(name, number, index, token)
        );
        _segments[number] = SegmentObjects.From(number, name, index);
    }

    /// <returns>The blocks that are not zero. Their data is at the start of the buffer.</returns>
    private async Task<List<int>> ReadAsync(long segment, int[] blocks, byte[] buffer, CancellationToken token)
    {
        const int Block = SegmentMap.BlockBytes;
        await Parallel.ForEachAsync(
            SegmentMap.FindRuns(blocks),
            BackupChain.InParallel(token, ReadsInFlight),
            async (run, limit) =>
                await source.ReadAsync(
                    (segment * SegmentMap.Bytes) + (blocks[run.At] * Block),
                    buffer.AsMemory(run.At * Block, run.Count * Block),
                    limit
                )
        );
        List<int> used = [];
        foreach (
            (int at, int block) in blocks
                .Index()
                .Where(b => buffer.AsSpan(b.Index * Block, Block).ContainsAnyExcept((byte)0))
        )
        {
            Array.Copy(buffer, at * Block, buffer, used.Count * Block, Block);
            used.Add(block);
        }

        return used;
    }
}
