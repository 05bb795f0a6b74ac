using System.Buffers.Binary;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>Writes one table. Unless it is finished, the table is deleted when the writer is disposed.</summary>
internal sealed class IndexTableWriter : IDisposable
{
    private const int WriteBytes = 256 << 10;

    /// <summary>Bounds the memory for the hashes of a table of tiny records.</summary>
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
    private List<(byte[] Key, int Page, int Pages)> _level = [];

    private AlignedBuffer _buffer = new(2 * WriteBytes);
    private int _buffered;
    private int _pages;
    private byte[] _first = [];
    private byte[] _separator = [];
    private int _tombstones;
    private bool _isFinished;

    /// <param name="freeSpace">Called when the disk is full. It returns whether it has freed any space.</param>
    public IndexTableWriter(TableFiles files, Func<bool> freeSpace)
    {
        (_files, _freeSpace) = (files, freeSpace);
        (_id, _file) = files.Create();
    }

    public long Bytes => (long)_pages * BlockFrame.PageBytes;

    public bool IsEmpty => _hashes.Count == 0;

    public bool IsFull(long maxBytes) => Bytes >= maxBytes || _hashes.Count >= MaxRecords;

    /// <summary>Adds a record, whose key must be higher than all earlier ones.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isTombstone)
    {
        if (IsEmpty)
        {
            _separator = _first = key.ToArray();
        }
        else if (!_block.Fits(key, value.Length))
        {
            byte[] next = key[..(key.CommonPrefixLength(_block.LastKey) + 1)].ToArray();
            FinishBlock(_separator);
            _separator = next;
        }

        _block.Add(key, value, isTombstone);
        _hashes.Add(BloomFilter.Hash(key));
        _tombstones += isTombstone ? 1 : 0;
    }

    /// <summary>Completes the table, which must not be empty, and makes its content durable.</summary>
    public IndexTable Finish()
    {
        byte[] last = _block.LastKey.ToArray();
        FinishBlock(_separator);
        int leafPages = _pages;
        WriteFilter();
        do
        {
            WriteInnerNodes();
        } while (_level.Count > 1);

        Flush();
        _file.Sync();
        _isFinished = true;
        return new IndexTable(_id, leafPages, _level[0].Page, _pages, _hashes.Count, _first, last)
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
        _hashes.ForEach(hash =>
            BloomFilter.Add(filter.AsSpan(BloomFilter.GetPage(hash, pages) * BloomFilter.PageBytes), hash)
        );
        for (int page = 0; page < pages; page++)
        {
            filter.AsSpan(page * BloomFilter.PageBytes, BloomFilter.PageBytes).CopyTo(Reserve(BloomFilter.PageBytes));
            Seal(BloomFilter.PageBytes);
        }
    }

    /// <summary>
    /// Writes the level above the current one. A node has at least two children, however long their keys are.
    /// </summary>
    private void WriteInnerNodes()
    {
        (List<(byte[] Key, int Page, int Pages)> children, _level) = (_level, []);
        Span<byte> link = stackalloc byte[TableReader.LinkBytes];
        foreach ((byte[] key, int page, int pages) in children)
        {
            if (_block.Count >= 2 && !_block.Fits(key, link.Length))
            {
                FinishBlock(_block.FirstKey.ToArray());
            }

            BinaryPrimitives.WriteUInt16LittleEndian(link, checked((ushort)page));
            BinaryPrimitives.WriteUInt16LittleEndian(link[2..], checked((ushort)pages));
            _block.Add(key, link, isTombstone: false);
        }

        FinishBlock(_block.FirstKey.ToArray());
    }

    private void FinishBlock(byte[] key)
    {
        int page = _pages;
        Seal(_block.Finish(Reserve(_block.MaxBytes)));
        _level.Add((key, page, _pages - page));
    }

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

    private void Seal(int payloadBytes)
    {
        int pages = BlockFrame.Seal(_buffer.Span[_buffered..], payloadBytes, _id, _pages);
        _pages += pages;
        _buffered += pages * BlockFrame.PageBytes;
    }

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
                if (!_freeSpace())
                {
                    throw;
                }
            }
        }
    }
}
