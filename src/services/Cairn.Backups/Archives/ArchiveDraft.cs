using Cairn.Backups.Format;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Archives;

/// <summary>The content of a bucket's backup while it is being written. It receives the keys in ascending order.</summary>
internal sealed class ArchiveDraft : IAsyncDisposable
{
    private readonly BackupChain _chain;
    private readonly string _name;
    private readonly ArchiveOptions _options;

    /// <summary>All segments that may be referred to: the inherited ones, and the new ones that are complete.</summary>
    private readonly Dictionary<long, SegmentObjects> _segments;

    private readonly Dictionary<long, ArchiveHeader.Types.DataSegment> _data;
    private readonly SortedSet<string> _masterKeyNames = new(StringComparer.Ordinal);
    private readonly List<ArchiveHeader.Types.Page> _pages = [];

    /// <summary>The keys that are in no page yet.</summary>
    private readonly List<ArchivedKey> _openKeys = [];

    private long _openKeyBytes;
    private ArchiveSegmentWriter? _openData;
    private long _nextNumber;
    private long _bytesSinceCheckpoint;

    /// <param name="name">The name of the new backup.</param>
    public ArchiveDraft(BackupChain chain, string name, ArchiveBase basis, ArchiveOptions options)
    {
        _chain = chain;
        _name = name;
        _options = options;
        _segments = basis.Segments.ToDictionary(static segment => segment.Number);
        _data = basis.Header.Data.ToDictionary(static data => data.Number, static data => data.Clone());
        _nextNumber = basis.Header.NextNumber;
        _masterKeyNames.UnionWith(basis.Header.MasterKeys.Select(static key => key.Name));
    }

    /// <summary>The size of the files that have been written.</summary>
    public long StoredBytes { get; private set; }

    public bool HasOpenKeys => _openKeys.Count > 0;

    public bool IsCheckpointDue => _bytesSinceCheckpoint >= _options.CheckpointBytes;

    /// <summary>The names of the keys for SSE-S3 that the versions need.</summary>
    public IReadOnlyCollection<string> MasterKeyNames => _masterKeyNames;

    /// <summary>Returns whether all data of a version can be inherited.</summary>
    public bool HasData(ArchivedVersion version) =>
        version.Extents.All(extent => _segments.ContainsKey(extent.Segment));

    /// <summary>Forgets what the inherited pages refer to, because all keys will be added again.</summary>
    public void ReleaseAll()
    {
        _masterKeyNames.Clear();
        foreach (ArchiveHeader.Types.DataSegment data in _data.Values)
        {
            data.LiveBytes = 0;
        }
    }

    /// <summary>Forgets what one inherited page refers to, because its keys will be added again.</summary>
    public void Release(IEnumerable<ArchivedKey> keys)
    {
        foreach (ArchiveExtent extent in keys.SelectMany(static key => key.Versions).SelectMany(static v => v.Extents))
        {
            _data[extent.Segment].LiveBytes -= extent.Length;
        }
    }

    /// <summary>Stores a part of a version's data, and adds its position to the version.</summary>
    public async Task AppendAsync(ArchivedVersion version, ReadOnlyMemory<byte> data, CancellationToken token)
    {
        _bytesSinceCheckpoint += data.Length;
        while (!data.IsEmpty)
        {
            _openData ??= StartDataSegment();
            int count = Math.Min(data.Length, _options.DataSegmentBytes - _openData.Length);

            if (version.Extents.Count == 0 || version.Extents[^1].Segment != _openData.Number)
            {
                version.Extents.Add(new ArchiveExtent { Segment = _openData.Number, Offset = _openData.Length });
            }

            version.Extents[^1].Length += count;
            await _openData.AppendAsync(data[..count], token);
            data = data[count..];

            if (_openData.Length == _options.DataSegmentBytes)
            {
                await CompleteDataSegmentAsync(token);
            }
        }
    }

    public async Task AddAsync(ArchivedKey key, CancellationToken token)
    {
        foreach (ArchivedVersion version in key.Versions)
        {
            Retain(version);
        }

        _openKeys.Add(key);
        _openKeyBytes += key.CalculateSize();

        // A page is split late, so that the rest is at least half a page.
        while (_openKeys.Count > 1 && _openKeyBytes >= _options.PageBytes * 3L / 2)
        {
            await CompletePageAsync(_options.PageBytes, token);
        }
    }

    /// <summary>Inherits a page that has not been released.</summary>
    public void Inherit(ArchiveHeader.Types.Page page)
    {
        Invariant.Require(!HasOpenKeys, $"backup {_name} would list page {page.Number} before earlier keys");
        _pages.Add(page);
    }

    /// <summary>Ends the range of an inherited page whose keys have been added again. An unchanged page is kept.</summary>
    public async Task EndRangeAsync(ArchiveHeader.Types.Page? page, IList<ArchivedKey> oldKeys, CancellationToken token)
    {
        if (page is not null && HasOpenKeys && _openKeys.SequenceEqual(oldKeys))
        {
            _openKeys.Clear();
            _openKeyBytes = 0;
            Inherit(page);
            return;
        }

        // Fewer keys stay open, and are joined with those of the next page.
        if (_openKeyBytes >= _options.PageBytes / 4)
        {
            await CompletePageAsync(long.MaxValue, token);
        }
    }

    /// <summary>Writes a header from which a later attempt can take all data that has been stored.</summary>
    /// <param name="laterKeys">The keys of the present range that have not been reached.</param>
    /// <param name="laterPages">The inherited pages after that range.</param>
    public async Task WriteCheckpointAsync(
        IReadOnlyCollection<ArchivedKey> laterKeys,
        IEnumerable<ArchiveHeader.Types.Page> laterPages,
        CancellationToken token
    )
    {
        await CompleteDataSegmentAsync(token);
        await CompletePageAsync(long.MaxValue, token);

        ArchiveHeader header = new() { Pages = { _pages }, Data = { _data.Values } };
        if (laterKeys.Count > 0)
        {
            header.Pages.Add(await WritePageAsync(laterKeys, token));
        }

        header.Pages.AddRange(laterPages);
        header.Checkpoint = SegmentObjects.Encode(
            _segments.Values.Where(static s => s.Number < ArchiveOptions.FirstHeaderNumber)
        );
        await WriteHeaderAsync(header, token);
        _bytesSinceCheckpoint = 0;
    }

    /// <summary>Writes the remaining data and the header, and returns the segments for the manifest.</summary>
    /// <param name="header">It gets the pages and the data segments.</param>
    public async Task<List<SegmentObjects>> CompleteAsync(ArchiveHeader header, CancellationToken token)
    {
        await CompleteDataSegmentAsync(token);
        await CompletePageAsync(long.MaxValue, token);

        Invariant.Require(
            _data.Values.All(static data => data.LiveBytes >= 0 && data.LiveBytes <= data.Bytes),
            $"backup {_name} has miscounted the live bytes of a segment"
        );
        header.Pages.AddRange(_pages);
        header.Data.AddRange(_data.Values.Where(static data => data.LiveBytes > 0));
        long headerNumber = await WriteHeaderAsync(header, token);

        long[] needed =
        [
            .. header.Data.Select(static d => d.Number),
            .. _pages.Select(static p => p.Number),
            headerNumber,
        ];
        Invariant.Require(needed.All(_segments.ContainsKey), $"backup {_name} would refer to a retired segment");
        return [.. needed.Select(number => _segments[number])];
    }

    public ValueTask DisposeAsync() => _openData?.DisposeAsync() ?? ValueTask.CompletedTask;

    private void Retain(ArchivedVersion version)
    {
        foreach (ArchiveExtent extent in version.Extents)
        {
            _data[extent.Segment].LiveBytes += extent.Length;
        }

        EncryptionRecord? encryption = version.Description.Attributes.Encryption;
        if (!string.IsNullOrEmpty(encryption?.MasterKey))
        {
            _masterKeyNames.Add(encryption.MasterKey);
        }
    }

    private ArchiveSegmentWriter CreateWriter(long number) => new(_chain, _name, number, bytes => StoredBytes += bytes);

    private ArchiveSegmentWriter StartDataSegment()
    {
        long number = _nextNumber++;
        _data.Add(number, new ArchiveHeader.Types.DataSegment { Number = number });
        return CreateWriter(number);
    }

    private async Task CompleteDataSegmentAsync(CancellationToken token)
    {
        if (_openData is null)
        {
            return;
        }

        _segments.Add(_openData.Number, await _openData.CompleteAsync(token));
        _data[_openData.Number].Bytes = _openData.Length;
        _openData = null;
    }

    /// <summary>Writes the first open keys as a page: as many as fit, but at least one.</summary>
    private async Task CompletePageAsync(long maxBytes, CancellationToken token)
    {
        if (!HasOpenKeys)
        {
            return;
        }

        int count = 1;
        long bytes = _openKeys[0].CalculateSize();
        while (count < _openKeys.Count && bytes + _openKeys[count].CalculateSize() <= maxBytes)
        {
            bytes += _openKeys[count].CalculateSize();
            count++;
        }

        _pages.Add(await WritePageAsync(_openKeys[..count], token));
        _openKeys.RemoveRange(0, count);
        _openKeyBytes -= bytes;
    }

    private async Task<ArchiveHeader.Types.Page> WritePageAsync(
        IReadOnlyCollection<ArchivedKey> keys,
        CancellationToken token
    )
    {
        ArchiveHeader.Types.Page page = new() { FirstKey = keys.First().Key, Number = _nextNumber++ };
        string content = $"the versions of the keys from '{page.FirstKey}' to '{keys.Last().Key}'";
        await WriteMessageAsync(page.Number, new ArchivePage { Keys = { keys } }, content, token);
        return page;
    }

    private async Task<long> WriteHeaderAsync(ArchiveHeader header, CancellationToken token)
    {
        long number = ArchiveOptions.FirstHeaderNumber + _nextNumber++;
        header.NextNumber = _nextNumber;
        await WriteMessageAsync(number, header, "the pages of the bucket", token);
        return number;
    }

    /// <param name="content">What the message lists, for the error if it is too large.</param>
    private async Task WriteMessageAsync(long number, IMessage message, string content, CancellationToken token)
    {
        using MemoryStream bytes = new();
        message.WriteDelimitedTo(bytes);
        if (bytes.Length > SegmentMap.Bytes)
        {
            throw new BackupException(
                ErrorCode.LimitExceeded,
                $"cannot list {content} in 64 MiB; delete some versions"
            );
        }

        await using ArchiveSegmentWriter writer = CreateWriter(number);
        await writer.AppendAsync(bytes.GetBuffer().AsMemory(0, (int)bytes.Length), token);
        _segments.Add(number, await writer.CompleteAsync(token));
    }
}
