using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests;

/// <summary>
/// What is too large for the index is refused before it is logged: a checkpoint could not write it, nor the one after the next start.
/// </summary>
public sealed class TransactionRulesTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    /// <summary>A character of three bytes.</summary>
    private const char Wide = '\u20ac';

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        CapacityBytes = 256 << 20,
        WalFileBytes = 16 << 20,
        WalBytesMax = 64 << 20,
    };

    [Fact]
    public Task Xattrs_of_an_object_count_as_they_are_encoded() =>
        RequireRefused([.. Enumerable.Range(0, 4).Select(static i => new SetXattr(Id, i + new string(Wide, 200_000), default))]);

    [Fact]
    public Task Each_xattr_counts_with_its_lengths() =>
        RequireRefused([.. Enumerable.Range(0, 400_000).Select(
            static i => new SetXattr(Id, $"{(char)(i / 10_000)}{(char)(i / 100 % 100)}{(char)(i % 100)}", default))]);

    [Fact]
    public async Task What_is_kept_of_an_object_is_not_changed()
    {
        using var directory = new TemporaryStore(Options);
        await using ObjectStore store = await directory.OpenAsync(Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()).Add(new TouchObject(Id)), CancellationToken.None);
        StoreOp[] wrongs =
        [
            new WriteData(Id.At(4), 0, new byte[1]), new CloneObject(Id, Id), new CloneObject(Id, new ObjectId(1, "", "b", 3)),
        ];
        foreach (StoreOp wrong in wrongs)
        {
            await Assert.ThrowsAsync<InvariantException>(async () => await store.SubmitAsync(
                Pg, new StoreTransaction().Add(new CloneObject(Id, Id.At(4))).Add(wrong), CancellationToken.None));
        }

        Assert.Equal(0ul, Assert.Single(store.ListObjects(Pg, null, 9)).Stat.Older);
    }

    [Fact]
    public Task The_key_of_an_omap_entry_counts_as_it_is_encoded() => RequireRefused(new SetOmap(Id, new string(Wide, 700_000), default));

    [Fact]
    public Task The_key_of_metadata_counts_as_it_is_encoded() => RequireRefused(new SetMeta(new string(Wide, 700_000), default));

    /// <summary>As recovery does with an object that it pushes anew.</summary>
    [Fact]
    public async Task Xattrs_removed_count_no_more()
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

    private static async Task RequireRefused(params StoreOp[] ops)
    {
        using var directory = new TemporaryStore(Options);
        await using ObjectStore store = await directory.OpenAsync(Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        var transaction = new StoreTransaction();
        Array.ForEach(ops, op => transaction.Add(op));
        await Assert.ThrowsAsync<ArgumentException>(() => store.SubmitAsync(Pg, transaction, CancellationToken.None).AsTask());
        await store.CheckpointAsync();
    }
}
