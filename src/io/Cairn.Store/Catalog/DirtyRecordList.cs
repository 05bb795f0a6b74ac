using Cairn.Common;

namespace Cairn.Store.Catalog;

/// <summary>
/// The cached records that differ from the index. The list is intrusive, so adding and removing do not allocate.
/// </summary>
internal sealed class DirtyRecordList
{
    public CachedRecord? First { get; private set; }

    public int Count { get; private set; }

    public void Add(CachedRecord record)
    {
        Invariant.Require(record.DirtyList is null);
        (record.DirtyList, record.NextDirty) = (this, First);
        First?.PreviousDirty = record;
        First = record;
        Count++;
    }

    public void Remove(CachedRecord record)
    {
        Invariant.Require(ReferenceEquals(record.DirtyList, this));
        First = ReferenceEquals(First, record) ? record.NextDirty : First;
        record.PreviousDirty?.NextDirty = record.NextDirty;
        record.NextDirty?.PreviousDirty = record.PreviousDirty;
        (record.DirtyList, record.PreviousDirty, record.NextDirty) = (null, null, null);
        Count--;
    }
}
