using System.Buffers;
using Cairn.Common;

namespace Cairn.Store.Index;

/// <summary>Iterates over a run, table by table and leaf by leaf.</summary>
/// <param name="from">The lowest key.</param>
/// <param name="to">A key at which the caller stops. Tables that start there are not read.</param>
/// <param name="readaheadPages">The size of the reads after the first leaf.</param>
internal sealed class RunCursor(IndexRun run, TableReader reader, byte[] from, byte[] to, int readaheadPages)
    : RecordCursor
{
    private int _nextTable = run.Seek(from);
    private IndexTable? _table;
    private int _nextPage;

    /// <summary>A copy of the leaf, because other cursors share the pages.</summary>
    private byte[] _leaf = [];

    private int _leafEntries;

    /// <summary>The index of the current entry in the leaf.</summary>
    private int _entryIndex = -1;

    private byte[] _key = new byte[64];
    private int _keyLength;
    private int _valueStart;
    private int _valueLength;
    private bool _isTombstone;

    public override ReadOnlySpan<byte> Key => _key.AsSpan(0, _keyLength);

    public override ReadOnlySpan<byte> Value => _leaf.AsSpan(_valueStart, _valueLength);

    public override bool IsTombstone => _isTombstone;

    public override bool MoveNext()
    {
        _entryIndex++;
        while (_entryIndex >= _leafEntries)
        {
            if (!TryLoadNextLeaf())
            {
                return false;
            }
        }

        ReadCurrentEntry();
        return true;
    }

    public override void Dispose() => BufferRelease.ReturnToSharedPool(_leaf);

    private void ReadCurrentEntry()
    {
        var block = new IndexBlock(_leaf);
        bool exists = block.Read(_entryIndex, out ReadOnlySpan<byte> suffix, out ReadOnlySpan<byte> value);

        _keyLength = block.Prefix.Length + suffix.Length;
        if (_key.Length < _keyLength)
        {
            _key = new byte[2 * _keyLength];
        }

        block.Prefix.CopyTo(_key);
        suffix.CopyTo(_key.AsSpan(block.Prefix.Length));

        // The value stays in the leaf. A span cannot be kept in a field, so Overlaps is used to get its offset.
        _leaf.AsSpan().Overlaps(value, out _valueStart);
        _valueLength = value.Length;
        _isTombstone = !exists;
    }

    /// <returns>False if there are no more leaves, or if the cursor is blocked.</returns>
    private bool TryLoadNextLeaf()
    {
        if (_table is not null && _nextPage < _table.LeafPages)
        {
            return TryLoadLeaf(_table, readaheadPages, start: []);
        }

        return TryEnterNextTable();
    }

    private bool TryEnterNextTable()
    {
        if (_nextTable == run.Tables.Count || run.Tables[_nextTable].First.SequenceCompareTo(to) >= 0)
        {
            return false;
        }

        _table = run.Tables[_nextTable];
        _nextTable++;

        byte[] start = from.SequenceCompareTo(_table.First) > 0 ? from : _table.First;
        IsBlocked = !reader.TryFindLeaf(_table, start, out _nextPage, out int pages);
        if (IsBlocked)
        {
            return false;
        }

        return TryLoadLeaf(_table, pages, start);
    }

    /// <summary>
    /// Loads the leaf at the next page, and moves to its first entry at or after <paramref name="start"/>, or to its
    /// very first entry if that key is empty.
    /// </summary>
    /// <returns>False if the leaf's page is missing, which blocks the cursor.</returns>
    private bool TryLoadLeaf(IndexTable table, int readPages, ReadOnlySpan<byte> start)
    {
        int pages = Math.Min(readPages, table.LeafPages - _nextPage);
        IsBlocked = !reader.Pages.TryGet(table, _nextPage, pages, out ReadOnlySpan<byte> payload);
        if (IsBlocked)
        {
            return false;
        }

        CopyLeaf(payload);
        var block = new IndexBlock(payload);
        _leafEntries = block.Count;
        _entryIndex = start.IsEmpty ? 0 : block.Seek(start, out _);
        _nextPage += BlockFrame.GetPageCount(payload.Length);
        return true;
    }

    /// <summary>Keeps a copy of the leaf, because other cursors share the page set.</summary>
    private void CopyLeaf(ReadOnlySpan<byte> payload)
    {
        if (_leaf.Length < payload.Length)
        {
            BufferRelease.ReturnToSharedPool(_leaf);
            _leaf = ArrayPool<byte>.Shared.Rent(payload.Length);
        }

        payload.CopyTo(_leaf);
    }
}
