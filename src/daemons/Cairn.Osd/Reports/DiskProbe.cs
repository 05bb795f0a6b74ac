using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Osd.Maps;
using Cairn.Store;

namespace Cairn.Osd.Reports;

/// <summary>
/// Commits a small write, so that the disk's latency is measured. An OSD that was taken out of service for being slow
/// has no other work, and could not show that it is fast again.
/// </summary>
internal sealed class DiskProbe(IObjectStore store) : ICommitSink
{
    private const string Key = "probe";

    private volatile bool _isInFlight;

    /// <summary>Starts a write, unless the previous one is still in flight.</summary>
    public void Start()
    {
        if (_isInFlight)
        {
            return;
        }

        // Removing a key that does not exist changes nothing, and a full store accepts it.
        var transaction = new StoreTransaction();
        transaction.Add(new RemoveMeta(Key));
        _isInFlight = true;
        store.Submit(PersistentMapStore.MetaCollection, transaction, this, token: 0);
    }

    public void OnCommitted(PgId pg, ulong token) => _isInFlight = false;
}
