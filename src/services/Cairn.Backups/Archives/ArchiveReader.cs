using Cairn.Backups.Format;
using Cairn.Buckets.Export;

namespace Cairn.Backups.Archives;

/// <summary>Reads the header, the pages and the data of a bucket's backup. Thread-safe.</summary>
/// <remarks>Any damage is a <see cref="BackupException"/> with the code <see cref="ErrorCode.DataCorrupt"/>.</remarks>
internal sealed class ArchiveReader(BackupChain chain, IEnumerable<SegmentObjects> segments)
{
    /// <summary>A pack has up to 4 MiB.</summary>
    private const int CachedPacks = 24;

    private readonly Dictionary<long, SegmentObjects> _segments = segments.ToDictionary(static s => s.Number);

    /// <summary>The packs that were read last, oldest first. The dictionary is also its own lock.</summary>
    private readonly OrderedDictionary<(long Segment, int Pack), Task<byte[]>> _packs = [];

    /// <summary>Reads the header with the highest number.</summary>
    public async Task<ArchiveHeader> ReadHeaderAsync(CancellationToken token)
    {
        long number = _segments.Keys.Append(ArchiveOptions.FirstHeaderNumber).Max();
        ArchiveHeader header = await ReadMessageAsync(number, ArchiveHeader.Parser, token);

        bool isValid = header.Checkpoint is null
            ? header.Bucket?.Settings is not null
            : SegmentObjects.IsValid(header.Checkpoint);
        return isValid ? header : throw CreateDamage(number, "is not a valid header");
    }

    public async Task<ArchivePage> ReadPageAsync(long number, CancellationToken token)
    {
        ArchivePage page = await ReadMessageAsync(number, ArchivePage.Parser, token);
        bool isValid = page.Keys.SelectMany(static key => key.Versions).All(IsValid);
        return isValid ? page : throw CreateDamage(number, "is not a valid page");
    }

    /// <summary>Opens the stored data of a version.</summary>
    public Stream Open(ArchivedVersion version) => new DataStream(this, new Queue<ArchiveExtent>(version.Extents));

    /// <summary>Reads all of a segment, and returns whether it is intact.</summary>
    public async Task<bool> IsIntactAsync(long number, CancellationToken token)
    {
        try
        {
            SegmentIndex index = await ReadIndexAsync(number, token);
            await BackupChain.ForEachAsync(
                index.Packs,
                (pack, inner) => chain.ReadPackAsync(number, pack, inner),
                token
            );
            return true;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return false;
        }
    }

    private static bool IsValid(ArchivedVersion version)
    {
        bool hasValidExtents = version.Extents.All(static extent =>
            extent is { Offset: >= 0, Length: > 0 } && extent.Length <= SegmentMap.Bytes - extent.Offset
        );
        return version.Description?.Attributes is not null && hasValidExtents;
    }

    private BackupException CreateDamage(long number, string problem) =>
        new(ErrorCode.DataCorrupt, $"segment {number} in data/{chain.Id} {problem}");

    private Task<SegmentIndex> ReadIndexAsync(long number, CancellationToken token)
    {
        SegmentObjects segment = _segments.GetValueOrDefault(number)
            ?? throw CreateDamage(number, "is not in the manifest");
        return chain.ReadIndexAsync(segment.Owner, number, size: long.MaxValue, token);
    }

    private async Task<T> ReadMessageAsync<T>(long number, MessageParser<T> parser, CancellationToken token)
        where T : IMessage<T>
    {
        SegmentIndex index = await ReadIndexAsync(number, token);
        using MemoryStream content = new();
        foreach (SegmentIndex.Types.Pack pack in index.Packs.Take(SegmentMap.PacksPerBackup))
        {
            content.Write(await chain.ReadPackAsync(number, pack, token));
        }

        try
        {
            content.Position = 0;
            return parser.ParseDelimitedFrom(content);
        }
        catch (InvalidProtocolBufferException)
        {
            throw CreateDamage(number, "is invalid");
        }
    }

    /// <summary>Returns the data from a position to the end of its pack.</summary>
    private async Task<ReadOnlyMemory<byte>> ReadDataAsync(long number, int offset, CancellationToken token)
    {
        (int position, int offsetInPack) = Math.DivRem(offset, ArchiveSegmentWriter.PackBytes);
        byte[] pack = await GetPackAsync(number, position, token);
        return offsetInPack < pack.Length ? pack.AsMemory(offsetInPack) : throw CreateDamage(number, "is too short");
    }

    private Task<byte[]> GetPackAsync(long number, int position, CancellationToken token)
    {
        lock (_packs)
        {
            if (!_packs.Remove((number, position), out Task<byte[]>? pack))
            {
                // The read runs outside of the lock.
                pack = Task.Run(() => ReadPackAsync(number, position, token), token);
            }

            _packs.Add((number, position), pack);
            if (_packs.Count > CachedPacks)
            {
                _packs.RemoveAt(0);
            }

            return pack;
        }
    }

    private async Task<byte[]> ReadPackAsync(long number, int position, CancellationToken token)
    {
        SegmentIndex index = await ReadIndexAsync(number, token);
        if (position >= index.Packs.Count)
        {
            throw CreateDamage(number, "is too short");
        }

        return await chain.ReadPackAsync(number, index.Packs[position], token);
    }

    private sealed class DataStream(ArchiveReader reader, Queue<ArchiveExtent> extents) : ForwardStream
    {
        /// <summary>The number of bytes that have been read of the first extent.</summary>
        private int _done;

        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            if (!extents.TryPeek(out ArchiveExtent? extent))
            {
                return 0;
            }

            ReadOnlyMemory<byte> data = await reader.ReadDataAsync(
                extent.Segment,
                extent.Offset + _done,
                cancellationToken
            );
            int count = Math.Min(Math.Min(buffer.Length, data.Length), extent.Length - _done);
            data[..count].CopyTo(buffer);

            _done += count;
            if (_done == extent.Length)
            {
                extents.Dequeue();
                _done = 0;
            }

            return count;
        }
    }
}
