using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Layout;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests.Golden;

/// <summary>
/// Reads stores of every past format version with the current code. After a format change, increment the version, keep support for reading
/// the previous one, and add an image (CAIRN_STORE_GOLDEN=DIRECTORY writes one). Never replace an old image.
/// </summary>
public sealed class GoldenImageTests
{
    private const string CloneDescription = "size=300000 version=0'0 at=0 data=300000:02937089";

    [Theory]
    [InlineData("v1")]
    [InlineData("v2")]
    [InlineData("v3")]
    [InlineData("v4")]
    [InlineData("v5")]
    [InlineData("v6")]
    public async Task A_store_of_an_earlier_format_can_be_read_and_written(string version)
    {
        await using Stream packed = OpenResource(version + ".tar.gz");
        using var expected = new StreamReader(OpenResource(version + ".txt"));
        string content = await expected.ReadToEndAsync();
        if (string.CompareOrdinal(version, "v5") < 0)
        {
            // Before snapshots were supported, a head did not link to its clone. The clone exists, but cannot be reached from the head.
            content = content.Replace($" 3:bulk@4 {CloneDescription}\n", "", StringComparison.Ordinal);
        }

        FaultStorage storage = GoldenImage.Read(packed);
        Assert.Empty(Fsck.Run(GoldenImage.OpenStorage(storage.Copy()), GoldenImage.Options).Errors);

        ObjectStore store = ObjectStore.Open(GoldenImage.OpenStorage(storage), GoldenImage.Options);
        Assert.Equal(content, await StoreFormatter.Describe(store));
        ObjectId cloneDescription = new ObjectId(3, "", "bulk").AtSnapshot(4);
        PgId pg = store.ListCollections().Single(p => store.TryStat(p, cloneDescription, out _));
        using (StoreBuffer? data = await store.ReadAsync(pg, cloneDescription, 0, 300_000, CancellationToken.None))
        {
            Assert.EndsWith(StoreFormatter.FormatDigest(data!.Memory.Span), CloneDescription, StringComparison.Ordinal);
        }

        long headBytes = store.ListCollections().Sum(p => store.ListObjects(p, null, int.MaxValue)
            .SelectMany(o => store.ListAllocatedRanges(p, o.Id, 0, ulong.MaxValue)).Sum(static r => (long)r.Length));
        Assert.Equal(store.Usage.DataBytes - headBytes, store.GetCloneBytes(pg));
        Assert.Equal(TemporaryStore.Identity, store.Identity);
        await store.SubmitAsync(new PgId(9, 0), new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await store.DisposeAsync();

        ObjectStore again = ObjectStore.Open(GoldenImage.OpenStorage(storage), GoldenImage.Options);
        Assert.Equal(content + "pg 9.0\n", await StoreFormatter.Describe(again));
        await again.DisposeAsync();
    }

    /// <summary>The conversion either is complete, or starts again from the old checkpoint.</summary>
    [Theory]
    [InlineData("v1")]
    [InlineData("v5")]
    public async Task A_power_loss_at_any_point_of_a_conversion_loses_nothing(string version)
    {
        await using Stream packed = OpenResource(version + ".tar.gz");
        FaultStorage storage = GoldenImage.Read(packed);
        StoreOptions options = GoldenImage.Options with { IndexMemoryBytes = 64 << 10, IndexTableBytes = 8 << 10, IndexPool = new() };
        PowerLossSimulator cut = new(storage.Events, storage.Names);
        string expected = await DescribeAsync(storage);
        Assert.Null(Manifest.Read(GoldenImage.OpenStorage(storage.Copy())).LegacyRuns);

        for (int at = 0; at <= storage.Events.Count; at++)
        {
            Assert.Equal(expected, await DescribeAsync(cut.CreateImageAt(at, seed: at)));
        }

        async Task<string> DescribeAsync(FaultStorage disk)
        {
            using Engine.EngineContext engine = Engine.StoreLoader.Load(GoldenImage.OpenStorage(disk), options, destage: true);
            Assert.Empty(Fsck.Run(engine).Errors);
            return await StoreFormatter.Describe(new Reading.StoreView(engine));
        }
    }

    [Fact]
    public async Task The_current_code_writes_the_content_of_the_newest_image()
    {
        FaultStorage storage = await GoldenImage.CreateOnDevice();
        FaultStorage written = storage.Copy();
        ObjectStore store = ObjectStore.Open(GoldenImage.OpenStorage(storage), GoldenImage.Options);
        string content = await StoreFormatter.Describe(store);
        await store.CloseWithoutCheckpointAsync();
        if (Environment.GetEnvironmentVariable("CAIRN_STORE_GOLDEN") is { } directory)
        {
            await using FileStream packed = File.Create(Path.Combine(directory, "new.tar.gz"));
            GoldenImage.Write(written, packed);
            await File.WriteAllTextAsync(Path.Combine(directory, "new.txt"), content);
        }

        using var expected = new StreamReader(OpenResource("v6.txt"));
        Assert.Equal(await expected.ReadToEndAsync(), content);
    }

    [Theory]
    [InlineData("superblock")]
    [InlineData("manifest")]
    public async Task A_store_with_a_newer_version_is_rejected_and_the_error_names_the_file(string file)
    {
        FaultStorage storage = await GoldenImage.Create();
        FaultInode inode = storage.Names[file];
        const uint Newer = Superblock.FormatVersion + 1;
        byte[] version = BitConverter.GetBytes(Newer);
        inode.Write(8, version);
        inode.Write((inode.Length / 2) + 8, version);
        StoreFormatException refused = Assert.Throws<StoreFormatException>(() => ObjectStore.Open(storage, GoldenImage.Options));
        ErrorAssert.Is(ErrorCode.UpgradeRequired, refused, file, $"{Newer}");
    }

    [Fact]
    public async Task A_store_with_an_older_version_is_upgraded_when_it_is_opened()
    {
        await using Stream packed = OpenResource("v1.tar.gz");
        FaultStorage storage = GoldenImage.Read(packed);
        Assert.Empty(Fsck.Run(storage, GoldenImage.Options).Errors);
        Assert.Equal(1u, Superblock.Read(storage).Version); // Inspecting the store does not upgrade it.

        ObjectStore store = ObjectStore.Open(storage, GoldenImage.Options);
        Assert.Equal(Superblock.FormatVersion, Superblock.Read(storage).Version);
        await store.SubmitAsync(
            new PgId(3, 0x1f),
            new StoreTransaction().Add(new SetLog(new Eversion(new Epoch(7), 1), new byte[] { 1 })),
            CancellationToken.None);
        await store.CloseWithoutCheckpointAsync();
        ObjectStore again = ObjectStore.Open(storage, GoldenImage.Options);
        Assert.Single(again.ListLog(new PgId(3, 0x1f)));
        await again.DisposeAsync();
    }

    [Fact]
    public async Task A_corrupt_version_field_is_recovered_from_the_other_copy()
    {
        FaultStorage storage = await GoldenImage.Create();
        storage.Names["superblock"].Write(8, BitConverter.GetBytes(Superblock.FormatVersion + 1));
        await ObjectStore.Open(storage, GoldenImage.Options).CloseWithoutCheckpointAsync();
    }

    private static Stream OpenResource(string name) =>
        typeof(GoldenImageTests).Assembly.GetManifestResourceStream($"Golden.{name}")
            ?? throw new InvalidOperationException($"resource Golden/{name} not found");
}
