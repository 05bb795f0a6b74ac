using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Model;

namespace Cairn.Store.Tests.Faults;

/// <summary>Creates a disk with a populated store, partly in a checkpoint and partly in the WAL.</summary>
internal static class PopulatedStorage
{
    /// <param name="clean">
    /// Whether to stop the store cleanly, with everything in a checkpoint, instead of as if it were killed.
    /// </param>
    public static async Task<(FaultStorage Storage, string Content)> Create(StoreOptions options, bool clean)
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(storage, options);
        var transactionGenerator = new TransactionGenerator(7, largeBytesMax: 100_000);
        for (int i = 0; i < 80; i++)
        {
            (PgId pg, StoreTransaction transaction) = transactionGenerator.Next();
            await store.SubmitAsync(pg, transaction, CancellationToken.None);
            if (i == 40)
            {
                await store.CheckpointAsync();
            }
        }

        string content = await StoreFormatter.Describe(store);
        if (clean)
        {
            await store.DisposeAsync();
        }
        else
        {
            await store.CloseWithoutCheckpointAsync();
        }

        return (storage, content);
    }
}
