using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests stopping a busy store.</summary>
public sealed class StopTests
{
    private static readonly PgId Pg = new(1, 0);

    [Fact]
    public async Task Transactions_submitted_before_a_stop_become_durable_after_maintenance_has_exited()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);

        // Maintenance has prepared a WAL file. The next commit uses it and requests another.
        await store.CheckpointAsync();

        // Block only the commit's sync. Maintenance may still be creating a spare file, and must be able to exit.
        using var syncing = new CallBlocker(storage, static (call, name) =>
            call == DiskCall.Sync && CallBlocker.IsWal(name)
        );
        Task first = store
            .SubmitAsync(
                Pg,
                new StoreTransaction().Add(new CreateCollection()).Add(SetNumber(1)),
                CancellationToken.None
            )
            .AsTask();
        await syncing.WaitUntilBlockedAsync();
        Task second = store.SubmitAsync(Pg, new StoreTransaction().Add(SetNumber(2)), CancellationToken.None).AsTask();
        Task closed = store.CloseWithoutCheckpointAsync().AsTask();
        await store.MaintenanceCompletion;
        syncing.Release();
        await Task.WhenAll(first, second, closed);
        Assert.False(store.Failed.IsCompleted);

        storage.Fault = null;
        ObjectStore again = ObjectStore.Open(storage, TemporaryStore.Small);
        Assert.Equal([2], again.GetMeta(Pg, "n"));
        await again.CloseWithoutCheckpointAsync();
    }

    private static SetMeta SetNumber(byte number) => new("n", new[] { number });
}
