using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests.Golden;

/// <summary>
/// Reads stores of every released format version with the current code. After a format change, increment the version,
/// keep support for reading the previous one, and add an image (CAIRN_STORE_GOLDEN=DIRECTORY writes one). Never replace
/// an old image.
/// </summary>
public sealed class GoldenImageTests
{
    private const string CloneDescription = "size=300000 version=0'0 at=0 data=300000:02937089";

    [Theory]
    [InlineData("v6")]
    public async Task A_store_of_a_released_format_can_be_read_and_written(string version)
    {
        await using Stream packed = OpenResource(version + ".tar.gz");
        using var expected = new StreamReader(OpenResource(version + ".txt"));
        string content = await expected.ReadToEndAsync();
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

        long headBytes = store
            .ListCollections()
            .Sum(p =>
                store
                    .ListObjects(p, null, int.MaxValue)
                    .SelectMany(o => store.ListAllocatedRanges(p, o.Id, 0, ulong.MaxValue))
                    .Sum(static r => (long)r.Length)
            );
        Assert.Equal(store.Usage.DataBytes - headBytes, store.GetCloneBytes(pg));

        // The released format has no counts of usage, so the store counts its PGs in the background.
        UsageQuery all = new("", IsPrefix: true);
        Assert.True(SpinWait.SpinUntil(() => store.IsSettled, Hang.Limit));
        IEnumerable<UsageEntry> usage = store.ListCollections().SelectMany(p => store.ListUsage(p, all, int.MaxValue)!);
        Assert.Equal(store.Usage.DataBytes, usage.Sum(static entry => entry.Bytes));
        Assert.Equal(TemporaryStore.Identity, store.Identity);
        await store.SubmitAsync(
            new PgId(9, 0),
            new StoreTransaction().Add(new CreateCollection()),
            CancellationToken.None
        );
        await store.DisposeAsync();

        Assert.Equal(Superblock.FormatVersion, Superblock.Read(GoldenImage.OpenStorage(storage)).StoredVersion);
        ObjectStore again = ObjectStore.Open(GoldenImage.OpenStorage(storage), GoldenImage.Options);
        Assert.Equal(content + "pg 9.0\n", await StoreFormatter.Describe(again));
        await again.DisposeAsync();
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
        const uint Newer = Superblock.FormatVersion + 1;
        SetVersion(storage, file, Newer);
        StoreFormatException refused = Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Open(storage, GoldenImage.Options)
        );
        ErrorAssert.Is(ErrorCode.UpgradeRequired, refused, file, $"{Newer}");
    }

    [Theory]
    [InlineData("files")]
    [InlineData("one device")]
    [InlineData("two devices")]
    public async Task A_store_that_predates_the_first_release_is_rejected_and_left_unchanged(string layout)
    {
        FaultStorage disk = layout switch
        {
            "files" => await GoldenImage.Create(),
            "one device" => await GoldenImage.CreateOnDevice(),
            _ => CreateOnTwoDevices(),
        };
        IBlockStorage OpenStorage() =>
            layout == "two devices" ? FaultDevice.OpenPair(disk) : GoldenImage.OpenStorage(disk);
        SetVersion(OpenStorage(), Superblock.Name, 5);
        SetVersion(OpenStorage(), Manifest.Name, 5);
        UInt128 before = disk.ComputeDigest();

        Action[] attempts =
        [
            () => ObjectStore.Open(OpenStorage(), GoldenImage.Options),
            () => Fsck.Run(OpenStorage(), GoldenImage.Options),
            () => WalRepair.Truncate(OpenStorage()),
        ];
        foreach (Action attempt in attempts)
        {
            ErrorAssert.Is(ErrorCode.NotSupported, Assert.Throws<StoreFormatException>(attempt), "version 5", "0.1");
            Assert.Equal(before, disk.ComputeDigest());
        }
    }

    [Fact]
    public async Task A_corrupt_version_field_is_recovered_from_the_other_copy()
    {
        FaultStorage storage = await GoldenImage.Create();
        storage.Names["superblock"].Write(8, BitConverter.GetBytes(Superblock.FormatVersion + 1));
        await ObjectStore.Open(storage, GoldenImage.Options).CloseWithoutCheckpointAsync();
    }

    /// <summary>In that release, the good copy of the file table may be the older one.</summary>
    [Theory]
    [InlineData(0, false)]
    [InlineData(1, false)]
    [InlineData(0, true)]
    [InlineData(1, true)]
    public void A_store_of_the_first_release_is_rejected_and_left_unchanged_if_a_copy_of_its_file_table_is_bad(
        int slot,
        bool isUnreadable
    )
    {
        using Stream packed = OpenResource("v6.tar.gz");
        FaultStorage disk = GoldenImage.Read(packed);
        IBlockFile device = disk.Open(FaultDevice.Name, create: false);
        long slotOffset = DeviceLayout.Create(device.Length).GetSlotOffset(slot);
        if (isUnreadable)
        {
            device = new BadSectorDevice(device, slotOffset);
        }
        else
        {
            disk.Names[FaultDevice.Name].Flip((int)slotOffset * 8);
        }

        UInt128 before = disk.ComputeDigest();

        StoreFailedException refused = Assert.Throws<StoreFailedException>(() => new DeviceStorage(device));

        Assert.Contains("may lack the latest writes", refused.Message, StringComparison.Ordinal);
        Assert.Equal(before, disk.ComputeDigest());
    }

    private static FaultStorage CreateOnTwoDevices()
    {
        FaultStorage disks = new();
        ObjectStore.Create(FaultDevice.CreatePair(disks), TemporaryStore.Identity, GoldenImage.Options);
        return disks;
    }

    /// <summary>
    /// Changes the version in both copies of a <see cref="MirroredFile"/>. The checksum does not cover this field.
    /// </summary>
    private static void SetVersion(IBlockStorage storage, string name, uint version)
    {
        const int VersionOffset = 8;
        using IBlockFile file = storage.Open(name, create: false);
        int length = (int)file.Length;
        using AlignedBuffer content = new(length);
        file.Read(0, content.Span);
        BitConverter.TryWriteBytes(content.Span[VersionOffset..], version);
        BitConverter.TryWriteBytes(content.Span[((length / 2) + VersionOffset)..], version);
        file.Write(0, content.Span);
        file.Sync();
    }

    private static Stream OpenResource(string name) =>
        typeof(GoldenImageTests).Assembly.GetManifestResourceStream($"Golden.{name}")
        ?? throw new InvalidOperationException($"resource Golden/{name} not found");
}
