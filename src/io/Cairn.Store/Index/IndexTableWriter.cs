using System.Buffers.Binary;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>
/// Writes one table from front to back. The leaves are written as the records arrive. <see cref="Finish"/> adds the
/// Bloom filter, and then builds the B+ tree from the bottom up, one level at a time. Unless it is finished, the table
/// is deleted when the writer is disposed.
/// </summary>
internal sealed class IndexTableWriter : IDisposable
{
    private const int WriteBytes = 256 << 10;

    /// <summary>This limit bounds the memory for the hashes of a table of tiny records.</summary>
    private const int MaxRecords = 1 << 19;

    private readonly TableFiles _files;
    private readonly Func<bool> _freeSpace;
    private readonly ulong _id;
    private readonly IBlockFile _file;
    private readonly IndexBlockBuilder _block = new();
    private readonly List<uint> _hashes = [];

    /// <summary>
    /// The blocks of the level that is being written, each with a key that separates it from the one before.
    /// </summary>
    private List<BlockLink> _currentLevelBlocks = [];

    private AlignedBuffer _buffer = new(2 * WriteBytes);

    /// <summary>The number of bytes in the buffer. They are the last of the pages.</summary>
    private int _buffered;
    private int _pageCount;
    private byte[] _firstKey = [];

    /// <summary>The key under which the current leaf will be listed in its parent.</summary>
    private byte[] _leafSeparator = [];
    private int _tombstones;
    private bool _isFinished;

    /// <param name="freeSpace">Called when the disk is full. It returns whether it has freed any space.</param>
    public IndexTableWriter(TableFiles files, Func<bool> freeSpace)
    {
        _files = files;
        _freeSpace = freeSpace;
        (_id, _file) = files.Create();
    }

    public long Bytes => (long)_pageCount * BlockFrame.PageBytes;

    public bool IsEmpty => _hashes.Count == 0;

    public bool IsFull(long maxBytes) => Bytes >= maxBytes || _hashes.Count >= MaxRecords;

    /// <summary>
    /// Adds a record, whose key must be higher than all earlier ones. If the current leaf is full, the record starts a
    /// new one.
    /// </summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isTombstone)
    {
        if (IsEmpty)
        {
            _firstKey = key.ToArray();
            _leafSeparator = _firstKey;
        }
        else if (!_block.Fits(key, value.Length))
        {
            // The separator of the next leaf is the shortest prefix of its first key that is above all earlier keys.
            int sharedBytes = key.CommonPrefixLength(_block.LastKey);
            byte[] nextSeparator = key[..(sharedBytes + 1)].ToArray();
            FinishBlock(_leafSeparator);
            _leafSeparator = nextSeparator;
        }

        _block.Add(key, value, isTombstone);

        // The Bloom filter is built from these hashes at the end, when its size is known.
        _hashes.Add(BloomFilter.Hash(key));
        if (isTombstone)
        {
            _tombstones++;
        }
    }

    /// <summary>Completes the table, which must not be empty, and makes its content durable.</summary>
    public IndexTable Finish()
    {
        byte[] lastKey = _block.LastKey.ToArray();
        FinishBlock(_leafSeparator);

        // Each block that is written advances _pageCount, and so far only leaves have been written.
        int leafPages = _pageCount;

        // The filter follows the leaves. Each WriteInnerNodes call then replaces _currentLevelBlocks with their
        // parents, until only the root remains.
        WriteFilter();
        do
        {
            WriteInnerNodes();
        } while (_currentLevelBlocks.Count > 1);

        Flush();
        _file.Sync();
        _isFinished = true;

        int rootPage = _currentLevelBlocks[0].Page;
        return new IndexTable(_id, leafPages, rootPage, _pageCount, _hashes.Count, _firstKey, lastKey)
        {
            Tombstones = _tombstones,
        };
    }

    public void Dispose()
    {
        _buffer.Dispose();
        if (!_isFinished)
        {
            _files.Delete(_id);
        }
    }

    private void WriteFilter()
    {
        int pages = BloomFilter.GetPageCount(_hashes.Count);
        byte[] filter = new byte[pages * BloomFilter.PageBytes];
        foreach (uint hash in _hashes)
        {
            int page = BloomFilter.GetPage(hash, pages);
            BloomFilter.Add(filter.AsSpan(page * BloomFilter.PageBytes), hash);
        }

        for (int page = 0; page < pages; page++)
        {
            Span<byte> payload = Reserve(BloomFilter.PageBytes);
            filter.AsSpan(page * BloomFilter.PageBytes, BloomFilter.PageBytes).CopyTo(payload);
            Seal(BloomFilter.PageBytes);
        }
    }

    /// <summary>
    /// Writes the level above the current one. A node has at least two children, however long their keys are.
    /// </summary>
    private void WriteInnerNodes()
    {
        List<BlockLink> children = _currentLevelBlocks;
        _currentLevelBlocks = [];

        Span<byte> link = stackalloc byte[TableReader.LinkBytes];
        foreach ((byte[] key, int page, int pages) in children)
        {
            if (_block.Count >= 2 && !_block.Fits(key, link.Length))
            {
                FinishBlock(_block.FirstKey.ToArray());
            }

            BinaryPrimitives.WriteUInt16LittleEndian(link, checked((ushort)page));
            BinaryPrimitives.WriteUInt16LittleEndian(link[sizeof(ushort)..], checked((ushort)pages));
            _block.Add(key, link, isTombstone: false);
        }

        FinishBlock(_block.FirstKey.ToArray());
    }

    /// <summary>
    /// Appends the current block to the table, and lists it in the current level under the given key.
    /// </summary>
    private void FinishBlock(byte[] key)
    {
        int firstPage = _pageCount;
        Span<byte> payload = Reserve(_block.MaxBytes);
        int payloadBytes = _block.Finish(payload);
        Seal(payloadBytes);
        _currentLevelBlocks.Add(new BlockLink(key, firstPage, _pageCount - firstPage));
    }

    /// <summary>Makes room in the buffer for the next block, and returns the place for its payload.</summary>
    private Span<byte> Reserve(int payloadBytes)
    {
        int bytes = BlockFrame.GetPageCount(payloadBytes) * BlockFrame.PageBytes;
        if (_buffered >= WriteBytes || _buffered + bytes > _buffer.Capacity)
        {
            Flush();
        }

        if (bytes > _buffer.Capacity)
        {
            _buffer.Dispose();
            _buffer = new AlignedBuffer(bytes);
        }

        return _buffer.Span[(_buffered + BlockFrame.HeaderBytes)..];
    }

    /// <summary>Completes the block whose payload has been written to the reserved place.</summary>
    private void Seal(int payloadBytes)
    {
        int pages = BlockFrame.Seal(_buffer.Span[_buffered..], payloadBytes, _id, _pageCount);
        _pageCount += pages;
        _buffered += pages * BlockFrame.PageBytes;
    }

    /// <summary>
    /// Writes the buffer to the file. If the disk is full, it retries for as long as space can be freed.
    /// </summary>
    private void Flush()
    {
        while (_buffered > 0)
        {
            try
            {
                _file.Write(Bytes - _buffered, _buffer.Span[.._buffered]);
                _buffered = 0;
            }
            catch (DiskFullException)
            {
                bool hasFreedSpace = _freeSpace();
                if (!hasFreedSpace)
                {
                    throw;
                }
            }
        }
    }

    /// <summary>The location of a block, and the key under which its parent lists it.</summary>
    private readonly record struct BlockLink(byte[] Key, int Page, int Pages);
}
