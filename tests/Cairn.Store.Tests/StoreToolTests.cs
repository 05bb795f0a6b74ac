using System.Text;
using System.Text.Json;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

public sealed class StoreToolTests
{
    [Fact]
    public async Task A_pg_is_unchanged_by_export_and_import_into_another_store()
    {
        using var from = new TemporaryStore();
        using var to = new TemporaryStore();
        string content = await Populate(from);
        foreach (PgId pg in await StoreTool.ListPgsAsync(from.Directory, CancellationToken.None))
        {
            var archive = new MemoryStream();
            await StoreTool.ExportPgAsync(from.Directory, pg, archive, CancellationToken.None);
            archive.Position = 0;
            Assert.Equal(pg, await StoreTool.ImportPgAsync(to.Directory, archive, CancellationToken.None));
        }

        await using ObjectStore store = await to.OpenAsync();
        Assert.Equal(content, await StoreFormatter.Describe(store));
    }

    [Fact]
    public async Task A_pg_from_another_cluster_is_not_imported()
    {
        using var from = new TemporaryStore();
        await Populate(from);
        var archive = new MemoryStream();
        await StoreTool.ExportPgAsync(
            from.Directory,
            (await StoreTool.ListPgsAsync(from.Directory, default))[0],
            archive,
            default
        );
        string other = Path.Combine(from.Directory, "other");
        ObjectStore.Create(other, TemporaryStore.Identity with { Fsid = Guid.NewGuid() }, TemporaryStore.Small);
        archive.Position = 0;
        await Assert.ThrowsAsync<MalformedDataException>(() => StoreTool.ImportPgAsync(other, archive, default));
    }

    [Fact]
    public async Task A_corrupt_archive_is_rejected_and_leaves_nothing_behind()
    {
        using var from = new TemporaryStore();
        using var to = new TemporaryStore();
        await Populate(from);
        var archive = new MemoryStream();
        PgId pg = (await StoreTool.ListPgsAsync(from.Directory, CancellationToken.None))[0];
        await StoreTool.ExportPgAsync(from.Directory, pg, archive, CancellationToken.None);
        byte[] damaged = archive.ToArray();
        damaged[damaged.Length / 2] ^= 1;
        await Assert.ThrowsAsync<MalformedDataException>(() =>
            StoreTool.ImportPgAsync(to.Directory, new MemoryStream(damaged), CancellationToken.None)
        );
        await Assert.ThrowsAsync<MalformedDataException>(() =>
            StoreTool.ImportPgAsync(to.Directory, new MemoryStream(archive.ToArray()[..^5]), CancellationToken.None)
        );
        Assert.Empty(await StoreTool.ListPgsAsync(to.Directory, CancellationToken.None));
    }

    /// <summary>
    /// A replica with its full log but only some of its objects would look as if the other objects had been removed.
    /// </summary>
    [Fact]
    public async Task An_interrupted_import_leaves_no_pg_and_can_be_repeated()
    {
        using var from = new TemporaryStore();
        using var to = new TemporaryStore();
        var pg = new PgId(1, 0);
        ObjectStore store = await from.OpenAsync();
        await store.SubmitAsync(
            pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new SetMeta("info", new byte[3])),
            CancellationToken.None
        );
        for (int i = 0; i < 20; i++)
        {
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{i}"), 0, new byte[10])),
                CancellationToken.None
            );
        }

        string content = await StoreFormatter.Describe(store);
        await store.DisposeAsync();
        var archive = new MemoryStream();
        await StoreTool.ExportPgAsync(from.Directory, pg, archive, CancellationToken.None);

        store = await to.OpenAsync();
        Task importing = PgArchive.ImportAsync(
            store,
            new StallingStream(archive.ToArray()[..^20]),
            CancellationToken.None
        );
        while (!store.CollectionExists(pg) || store.ListObjects(pg, null, 100).Count < 19)
        {
            await Task.Yield();
        }

        Assert.Empty(store.ListMeta(pg, "", "\uffff"));
        await store.DisposeAsync();
        Assert.False(importing.IsCompleted); // This simulates a killed import.

        archive.Position = 0;
        await StoreTool.ImportPgAsync(to.Directory, archive, CancellationToken.None);
        store = await to.OpenAsync();
        Assert.Equal(content, await StoreFormatter.Describe(store));
        await store.DisposeAsync();
    }

    [Fact]
    public async Task Dumps_are_JSON_that_describes_the_content_of_the_store()
    {
        using var directory = new TemporaryStore();
        var pg = new PgId(1, 0);
        var id = new ObjectId(1, "", "a");
        ObjectStore store = await directory.OpenAsync();
        await store.SubmitAsync(
            pg,
            new StoreTransaction()
                .Add(new CreateCollection())
                .Add(new WriteData(id, 0, "hello"u8.ToArray()))
                .Add(new SetMeta("info", new byte[3])),
            CancellationToken.None
        );
        await store.CloseWithoutCheckpointAsync();

        using JsonDocument o = DumpToJson(output =>
            Assert.True(StoreTool.DumpObject(directory.Directory, pg, id, output))
        );
        Assert.Equal(5, o.RootElement.GetProperty("size").GetInt32());
        using JsonDocument wal = DumpToJson(output => StoreTool.DumpWal(directory.Directory, output));
        Assert.Equal("WriteData 1:a 0+5", wal.RootElement[0].GetProperty("ops")[1].GetString());
        var dumped = new MemoryStream();
        Assert.True(
            await StoreTool.DumpPgAsync(
                directory.Directory,
                pg,
                dumped,
                static (catalog, of, json) => json.WriteNumber("decoded", catalog.GetMeta(of, "info")!.Length),
                CancellationToken.None
            )
        );
        using JsonDocument meta = JsonDocument.Parse(dumped.ToArray());
        Assert.Equal(3, meta.RootElement.GetProperty("decoded").GetInt32());
        Assert.Equal(1, meta.RootElement.GetProperty("stored_objects").GetInt32());
        Assert.Equal("AAAA", meta.RootElement.GetProperty("meta").GetProperty("info").GetString());
    }

    [Fact]
    public async Task A_benchmark_leaves_nothing_behind()
    {
        using var directory = new TemporaryStore();
        string content = await Populate(directory);
        StoreBenchResult result = await StoreTool.BenchAsync(
            directory.Directory,
            4096,
            writers: 4,
            TimeSpan.FromMilliseconds(50),
            CancellationToken.None
        );
        Assert.InRange(result.Writes, 4, long.MaxValue);
        Assert.Equal(result.Writes * 4096, result.Bytes);
        await using ObjectStore store = await directory.OpenAsync();
        Assert.Equal(content, await StoreFormatter.Describe(store));
    }

    [Fact]
    public async Task Fsck_reports_files_that_do_not_belong_to_the_store()
    {
        using var directory = new TemporaryStore(TemporaryStore.Small with { SeparateFiles = true });
        await Populate(directory);
        await File.WriteAllTextAsync(Path.Combine(directory.Directory, "data", "notes.txt"), "hello");
        await File.WriteAllTextAsync(Path.Combine(directory.Directory, "data", "999999"), "hello");
        FsckReport report = StoreTool.Fsck(directory.Directory);
        Assert.Empty(report.Errors);
        Assert.Contains(report.Notes, static n => n.Contains("notes.txt", StringComparison.Ordinal));
        Assert.Contains(report.Notes, static n => n.Contains("999999", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Fsck_names_the_object_that_has_a_corrupt_block()
    {
        using var directory = new TemporaryStore(TemporaryStore.Small with { SeparateFiles = true });
        await using (ObjectStore store = await directory.OpenAsync())
        {
            await store.SubmitAsync(
                new PgId(1, 0),
                new StoreTransaction()
                    .Add(new CreateCollection())
                    .Add(new WriteData(new ObjectId(1, "", "victim"), 0, new byte[100_000])),
                CancellationToken.None
            );
        }

        Assert.True(StoreTool.Fsck(directory.Directory).IsClean);
        string segment = Path.Combine(directory.Directory, "data", "000000");
        await using (FileStream file = File.OpenWrite(segment))
        {
            file.Position = 50_000;
            file.WriteByte(1);
        }

        FsckReport report = StoreTool.Fsck(directory.Directory);
        Assert.Contains("victim", Assert.Single(report.Errors), StringComparison.Ordinal);
        await using ObjectStore again = await directory.OpenAsync();
        await Assert.ThrowsAsync<ObjectCorruptException>(async () =>
            await again.ReadAsync(new PgId(1, 0), new ObjectId(1, "", "victim"), 0, 100_000, CancellationToken.None)
        );
    }

    [Fact]
    public async Task A_corrupt_WAL_is_rejected_and_repair_reports_the_lost_transactions()
    {
        using var directory = new TemporaryStore(TemporaryStore.Small with { SeparateFiles = true });
        var pg = new PgId(1, 0);
        ObjectStore store = await directory.OpenAsync();
        for (int i = 0; i < 10; i++)
        {
            await store.SubmitAsync(
                pg,
                new StoreTransaction()
                    .Add(new CreateCollection())
                    .Add(new SetMeta("n", Encoding.UTF8.GetBytes($"{i}"))),
                CancellationToken.None
            );
        }

        await store.CloseWithoutCheckpointAsync();
        string wal = Directory
            .GetFiles(Path.Combine(directory.Directory, "wal"))
            .Order(StringComparer.Ordinal)
            .First(f => !f.Contains('.', StringComparison.Ordinal));
        await using (FileStream file = File.OpenWrite(wal))
        {
            file.Position = (4 * 4096) + 45; // The fifth batch; each batch takes one block.
            file.WriteByte(0xff);
        }

        StoreFailedException refused = await Assert.ThrowsAsync<StoreFailedException>(() => directory.OpenAsync());
        Assert.Contains("truncate-wal", refused.Message, StringComparison.Ordinal);
        WalCorruption corruption = StoreTool.TruncateWal(directory.Directory);
        Assert.Equal((5UL, 10UL), (corruption.FirstLost, corruption.LastLost));
        await using ObjectStore repaired = await directory.OpenAsync();
        Assert.Equal("3", Encoding.UTF8.GetString(repaired.GetMeta(pg, "n")!));
    }

    [Fact]
    public async Task A_store_cannot_be_created_or_opened_twice()
    {
        using var directory = new TemporaryStore();
        Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(directory.Directory, TemporaryStore.Identity, TemporaryStore.Small)
        );
        await using ObjectStore store = await directory.OpenAsync();
        Assert.Equal(TemporaryStore.Identity, store.Identity);
        await Assert.ThrowsAsync<StoreInUseException>(() => directory.OpenAsync());
    }

    private static async Task<string> Populate(TemporaryStore directory)
    {
        var transactionGenerator = new TransactionGenerator(3);
        await using ObjectStore store = await directory.OpenAsync();
        for (int i = 0; i < 100; i++)
        {
            (PgId pg, StoreTransaction transaction) = transactionGenerator.Next();
            await store.SubmitAsync(pg, transaction, CancellationToken.None);
        }

        return await StoreFormatter.Describe(store);
    }

    private static JsonDocument DumpToJson(Action<Stream> dump)
    {
        var output = new MemoryStream();
        dump(output);
        return JsonDocument.Parse(output.ToArray());
    }

    /// <summary>A stream that blocks forever at its end.</summary>
    private sealed class StallingStream(byte[] bytes) : MemoryStream(bytes)
    {
        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            if (Position == Length)
            {
                await new TaskCompletionSource().Task.WaitAsync(cancellationToken);
            }

            return await base.ReadAsync(buffer, cancellationToken);
        }
    }
}
