using Cairn.Common;

namespace Cairn.Store.Catalog;

/// <summary>
/// The onodes that differ from their index records, oldest first. The list is intrusive, so adding and removing do not allocate.
/// </summary>
internal sealed class DirtyOnodeList
{
    private Onode? _last;

    public Onode? First { get; private set; }

    public void Add(Onode onode)
    {
        Invariant.Require(onode.DirtyList is null);
        onode.DirtyList = this;
        onode.PreviousDirty = _last;
        if (_last is null)
        {
            First = onode;
        }
        else
        {
            _last.NextDirty = onode;
        }

        _last = onode;
    }

    public void Remove(Onode onode)
    {
        Invariant.Require(ReferenceEquals(onode.DirtyList, this));
        if (onode.PreviousDirty is { } before)
        {
            before.NextDirty = onode.NextDirty;
        }
        else
        {
            First = onode.NextDirty;
        }

        if (onode.NextDirty is { } after)
        {
            after.PreviousDirty = onode.PreviousDirty;
        }
        else
        {
            _last = onode.PreviousDirty;
        }

        onode.DirtyList = null;
        onode.PreviousDirty = null;
        onode.NextDirty = null;
    }
}
