using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests;

/// <summary>
/// Every store must accept whatever <see cref="ObjectLimits"/> allows a client to send, because a rejection would stop
/// every OSD of the PG.
/// </summary>
public sealed class LargestOperationTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly StoreOptions Smallest = new() { CapacityBytes = 16 << 20 };

    [Fact]
    public async Task The_smallest_store_accepts_an_operation_with_the_maximum_attribute_size()
    {
        using var directory = new TemporaryStore(Smallest);
        await using ObjectStore store = await directory.OpenAsync(Smallest);
        var id = new ObjectId(
            1,
            new string('n', ObjectLimits.MaxNamespaceBytes),
            new string('o', ObjectLimits.MaxNameBytes)
        );
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        for (int i = 0; i < 2; i++)
        {
            // The second iteration overwrites the existing attributes.
            await store.SubmitAsync(
                Pg,
                WithLog(new StoreTransaction().Add(new SetOmap(id, "k", new byte[ObjectLimits.MaxAttributeBytes]))),
                CancellationToken.None
            );
            await store.SubmitAsync(Pg, WithLog(CreateMaxXattrs(id)), CancellationToken.None);
        }
    }

    /// <summary>
    /// An OSD that was down receives everything that its PG has logged in the meantime, with the longest object names.
    /// If this failed, the OSD would stop at every startup.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_small_store_accepts_an_entire_PG_log_in_one_transaction(bool separateFiles)
    {
        StoreOptions options = new() { CapacityBytes = 256 << 20, SeparateFiles = separateFiles };
        using var directory = new TemporaryStore(options);
        var transaction = new StoreTransaction().Add(new CreateCollection());
        for (uint i = 1; i <= 2000; i++)
        {
            transaction.Add(new SetLog(new Eversion(new Epoch(1), i), new byte[ObjectLimits.MaxNameBytes]));
            transaction.Add(
                new SetMeta(
                    $"missing/{i:d4}{new string('n', ObjectLimits.MaxNameBytes)}",
                    new byte[ObjectLimits.MaxNameBytes]
                )
            );
        }

        for (int i = 0; i < 3; i++)
        {
            await using ObjectStore store = await directory.OpenAsync(options);
            Assert.Equal(i == 0 ? 0 : 2000, store.CollectionExists(Pg) ? store.ListLog(Pg).Count : 0);
            await store.SubmitAsync(Pg, transaction, CancellationToken.None);
            await store.SubmitAsync(
                Pg,
                new StoreTransaction().Add(new SetMeta("then", new byte[1])),
                CancellationToken.None
            );
        }
    }

    private static StoreTransaction CreateMaxXattrs(ObjectId id)
    {
        var transaction = new StoreTransaction();
        for (int left = ObjectLimits.MaxAttributeBytes; left > 0; left -= ObjectLimits.MaxXattrValueBytes)
        {
            transaction.Add(new SetXattr(id, $"x{left}", new byte[Math.Min(left, ObjectLimits.MaxXattrValueBytes)]));
        }

        return transaction;
    }

    /// <summary>
    /// Adds what the PG would add: the log entry and the missing set, which repeat the object name, and small writes
    /// that share the record.
    /// </summary>
    private static StoreTransaction WithLog(StoreTransaction transaction)
    {
        ObjectId id = transaction.Ops.OfType<PerObjectStoreOp>().First().Object;
        for (int i = 0; i < 1000; i++)
        {
            transaction.Add(new WriteData(id, (127UL << 20) + ((ulong)i * 300), new byte[260]));
        }

        return transaction
            .Add(new SetVersion(id, new Eversion(new Epoch(1), 1), 1))
            .Add(new SetLog(new Eversion(new Epoch(1), 1), new byte[4096]))
            .Add(new SetMeta("m", new byte[4096]));
    }
}
