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
        Invariant.Require(record.DirtyList is null, "a record must be in at most one dirty list");

        record.DirtyList = this;
        record.NextDirty = First;
        First?.PreviousDirty = record;
        First = record;
        Count++;
    }

    public void Remove(CachedRecord record)
    {
        Invariant.Require(ReferenceEquals(record.DirtyList, this), "a record must be removed from its own dirty list");

        if (ReferenceEquals(First, record))
        {
            First = record.NextDirty;
        }

        record.PreviousDirty?.NextDirty = record.NextDirty;
        record.NextDirty?.PreviousDirty = record.PreviousDirty;

        record.DirtyList = null;
        record.PreviousDirty = null;
        record.NextDirty = null;
        Count--;
    }
}
