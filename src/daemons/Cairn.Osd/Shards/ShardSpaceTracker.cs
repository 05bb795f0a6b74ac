using Cairn.Objects.Transactions;
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>Notifies a shard's PGs of the store's fullness, and drops messages whose data does not fit.</summary>
internal sealed class ShardSpaceTracker(ShardServices services, PgRegistry<PgHost> pgs)
{
    private const int PerWriteOverheadBytes = 4096;

    private readonly FullnessCheckTrigger _trigger = new();
    private StoreFullness _fullness;

    public bool IsLowOnSpace => _fullness != StoreFullness.Normal;

    public bool IsFull => _fullness == StoreFullness.Full;

    /// <summary>Queries the store's fullness and notifies the PGs.</summary>
    /// <returns>Whether the fullness has changed.</returns>
    public bool RefreshFullness()
    {
        _trigger.OnChecked();
        StoreFullness fullness = services.Space.Fullness;
        bool hasChanged = fullness != _fullness;
        _fullness = fullness;
        pgs.SetFullness(fullness);
        return hasChanged;
    }

    /// <summary>
    /// Queries the store's fullness. If it has changed, all PGs of the OSD are ticked, so that they notify their
    /// primaries immediately.
    /// </summary>
    public void RefreshAndAnnounceFullness()
    {
        bool hasChanged = RefreshFullness();
        if (hasChanged)
        {
            services.Shards.PostToAllShards(TickWorkItem.AllPgs);
        }
    }

    /// <summary>
    /// Accounts for data that is about to be stored. If this fills the store, all PGs notify their primaries
    /// immediately.
    /// </summary>
    public void AccountForWrite(long bytes)
    {
        services.Space.AddPendingBytes(bytes);
        _trigger.OnReceived(bytes + PerWriteOverheadBytes);
        CheckIfNeeded();
    }

    /// <summary>Accounts for a primary's transaction, which may have far more data than the request for it.</summary>
    public void AccountForTransaction(StoreTransaction transaction)
    {
        _trigger.OnSubmitted(transaction.DataBytes);
        CheckIfNeeded();
    }

    private void CheckIfNeeded()
    {
        if (_trigger.NeedsCheck)
        {
            RefreshAndAnnounceFullness();
        }
    }

    /// <summary>
    /// Whether a message carries more data than fits, because its primary does not know yet that this store is full.
    /// Dropping it is safe, since the primary resends unacknowledged messages. The data of a message that is not
    /// dropped is accounted for.
    /// </summary>
    public bool ShouldDropForLackOfSpace(PeerMessageWorkItem work)
    {
        bool mayStoreData = work.Message is Push or RepOp { Entry.Kind: LogEntryKind.Modify };
        if (!mayStoreData)
        {
            return false;
        }

        bool fits = services.Space.HasSpaceFor(
            work.Data.Length + PerWriteOverheadBytes,
            isLogged: work.Message is RepOp
        );
        if (!fits && AddsData(work.Message))
        {
            return true; // The message will be resent repeatedly, and must not be charged each time.
        }

        AccountForWrite(work.Data.Length);
        return false;
    }

    /// <summary>
    /// Whether a push or a replicated write needs more space. Snapshot trimming, truncation and the removal of an
    /// object that has clones are logged as modifications, but free space. The store accepts them when it is full.
    /// </summary>
    internal static bool AddsData(PgMessage message)
    {
        if (message is not RepOp write)
        {
            return true;
        }

        return write.Transaction.Ops.Any(static op => op is WriteData or SetOmap or SetXattr);
    }
}
