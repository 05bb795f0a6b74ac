using System.Buffers;
using Cairn.Common;

namespace Cairn.Store.Index;

/// <summary>Iterates over a run.</summary>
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

    private int _count;
    private int _at = -1;
    private byte[] _key = new byte[64];
    private int _keyLength;
    private (int Start, int Length) _value;

    public override ReadOnlySpan<byte> Key => _key.AsSpan(0, _keyLength);

    public override ReadOnlySpan<byte> Value => _leaf.AsSpan(_value.Start, Math.Max(_value.Length, 0));

    public override bool IsTombstone => _value.Length < 0;

    public override bool MoveNext()
    {
        for (_at++; _at >= _count; )
        {
            if (!(_nextPage < _table?.LeafPages ? TryLoadLeaf(readaheadPages, []) : TryEnterNextTable()))
            {
                return false;
            }
        }

        var block = new IndexBlock(_leaf);
        bool exists = block.Read(_at, out ReadOnlySpan<byte> suffix, out ReadOnlySpan<byte> value);
        _keyLength = block.Prefix.Length + suffix.Length;
        _key = _key.Length < _keyLength ? new byte[2 * _keyLength] : _key;
        block.Prefix.CopyTo(_key);
        suffix.CopyTo(_key.AsSpan(block.Prefix.Length));
        _leaf.AsSpan().Overlaps(value, out int start);
        _value = (start, exists ? value.Length : -1);
        return true;
    }

    public override void Dispose() => BufferRelease.ReturnToSharedPool(_leaf);

    private bool TryEnterNextTable()
    {
        if (_nextTable == run.Tables.Count || run.Tables[_nextTable].First.SequenceCompareTo(to) >= 0)
        {
            return false;
        }

        _table = run.Tables[_nextTable++];
        byte[] start = from.SequenceCompareTo(_table.First) > 0 ? from : _table.First;
        IsBlocked = !reader.TryFindLeaf(_table, start, out _nextPage, out int pages);
        return !IsBlocked && TryLoadLeaf(pages, start);
    }

    private bool TryLoadLeaf(int readPages, ReadOnlySpan<byte> start)
    {
        IsBlocked = !reader.Pages.TryGet(
            _table!,
            _nextPage,
            Math.Min(readPages, _table!.LeafPages - _nextPage),
            out ReadOnlySpan<byte> payload
        );
        if (IsBlocked)
        {
            return false;
        }

        if (_leaf.Length < payload.Length)
        {
            BufferRelease.ReturnToSharedPool(_leaf);
            _leaf = ArrayPool<byte>.Shared.Rent(payload.Length);
        }

        payload.CopyTo(_leaf);
        var block = new IndexBlock(payload);
        (_count, _at) = (block.Count, start.IsEmpty ? 0 : block.Seek(start, out _));
        _nextPage += BlockFrame.GetPageCount(payload.Length);
        return true;
    }
}
