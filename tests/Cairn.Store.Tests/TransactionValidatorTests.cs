using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests;

/// <summary>
/// Records that are too large for the index are rejected before they are logged. Otherwise no checkpoint could write
/// them, even after a restart.
/// </summary>
public sealed class TransactionValidatorTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    /// <summary>A character that takes three bytes in UTF-8.</summary>
    private const char Wide = '\u20ac';

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = 256 << 20,
        WalFileBytes = 16 << 20,
        MaxWalBytes = 64 << 20,
    };

    [Fact]
    public Task The_xattr_limit_applies_to_the_encoded_size() =>
        AssertRejected([
            .. Enumerable.Range(0, 4).Select(static i => new SetXattr(Id, i + new string(Wide, 200_000), default)),
        ]);

    [Fact]
    public Task The_xattr_limit_includes_the_length_prefixes() =>
        AssertRejected([
            .. Enumerable
                .Range(0, 400_000)
                .Select(static i => new SetXattr(
                    Id,
                    $"{(char)(i / 10_000)}{(char)(i / 100 % 100)}{(char)(i % 100)}",
                    default
                )),
        ]);

    [Fact]
    public async Task A_clone_or_an_object_of_another_pool_cannot_be_modified()
    {
        using var directory = new TemporaryStore(Options);
        await using ObjectStore store = await directory.OpenAsync(Options);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new TouchObject(Id)),
            CancellationToken.None
        );
        StoreOp[] invalidOps =
        [
            new WriteData(Id.AtSnapshot(4), 0, new byte[1]),
            new CloneObject(Id, Id),
            new CloneObject(Id, new ObjectId(1, "", "b", 3)),
            new TouchObject(new ObjectId(2, "", "a")),
        ];
        foreach (StoreOp invalidOp in invalidOps)
        {
            await Assert.ThrowsAsync<InvariantException>(async () =>
                await store.SubmitAsync(
                    Pg,
                    new StoreTransaction().Add(new CloneObject(Id, Id.AtSnapshot(4))).Add(invalidOp),
                    CancellationToken.None
                )
            );
        }

        Assert.Equal(0ul, Assert.Single(store.ListObjects(Pg, null, 9)).Stat.OlderClone);
    }

    [Fact]
    public Task The_omap_entry_limit_applies_to_the_encoded_key() =>
        AssertRejected(new SetOmap(Id, new string(Wide, 700_000), default));

    [Fact]
    public Task The_metadata_entry_limit_applies_to_the_encoded_key() =>
        AssertRejected(new SetMeta(new string(Wide, 700_000), default));

    /// <summary>Recovery does this when it pushes an object again.</summary>
    [Fact]
    public async Task Removed_xattrs_do_not_count_toward_the_limit()
    {
        using var directory = new TemporaryStore(Options);
        await using ObjectStore store = await directory.OpenAsync(Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        var set = new SetXattr(Id, "a", new byte[1_500_000]);
        foreach (StoreOp removal in new StoreOp[] { new RemoveObject(Id), new RemoveObject(Id), new ClearXattrs(Id) })
        {
            await store.SubmitAsync(Pg, new StoreTransaction().Add(removal).Add(set), CancellationToken.None);
        }

        Assert.Equal(1_500_000, store.GetXattr(Pg, Id, "a")!.Length);
    }

    private static async Task AssertRejected(params StoreOp[] ops)
    {
        using var directory = new TemporaryStore(Options);
        await using ObjectStore store = await directory.OpenAsync(Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        await Assert.ThrowsAsync<ArgumentException>(() =>
            store.SubmitAsync(Pg, transaction, CancellationToken.None).AsTask()
        );
        await store.CheckpointAsync();
    }
}
