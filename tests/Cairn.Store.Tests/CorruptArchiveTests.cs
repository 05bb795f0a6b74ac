using System.Buffers.Binary;
using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>An exported PG may be corrupt or malicious. <c>scripts/soak hostile parsers</c> tries more.</summary>
public sealed class CorruptArchiveTests
{
    private const int HeaderBytes = 32;
    private const int PreludeBytes = 12;

    private static readonly PgId Exported = new(1, 0);
    private static readonly PgId Bystander = new(1, 1);

    [Fact]
    public async Task An_archive_with_missing_frames_or_a_zeroed_tail_is_rejected()
    {
        byte[] original = await ExportAsync();
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        foreach (Range frame in ListFrames(original))
        {
            await AssertRejectedAsync([.. original[..frame.Start], .. original[frame.End..]]);
            await AssertRejectedAsync([.. original[..frame.Start], .. new byte[original[frame.Start..].Length]]);
        }

        async Task AssertRejectedAsync(byte[] archive)
        {
            await Assert.ThrowsAsync<MalformedDataException>(() =>
                PgArchive.ImportAsync(store, new MemoryStream(archive), default)
            );
            Assert.False(store.CollectionExists(Exported));
        }
    }

    [Fact]
    public async Task An_archive_with_data_after_its_end_is_rejected()
    {
        byte[] archive = [.. await ExportAsync(), 0];
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();

        MalformedDataException refused = await Assert.ThrowsAsync<MalformedDataException>(() =>
            PgArchive.ImportAsync(store, new MemoryStream(archive), default)
        );

        Assert.Contains("data after its end", refused.Message, StringComparison.Ordinal);
        Assert.Empty(store.ListCollections());
    }

    [Fact]
    public async Task An_archive_of_an_unsupported_version_is_rejected()
    {
        byte[] archive = await ExportAsync();
        archive[7] = (byte)'1';
        archive.AsSpan(^PreludeBytes).Clear();
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        MalformedDataException refused = await Assert.ThrowsAsync<MalformedDataException>(() =>
            PgArchive.ImportAsync(store, new MemoryStream(archive), default)
        );
        Assert.Contains("format version", refused.Message, StringComparison.Ordinal);
        Assert.Empty(store.ListCollections());
    }

    [Fact]
    public async Task A_mutated_archive_with_valid_checksums_is_imported_or_rejected_without_corrupting_the_store()
    {
        byte[] original = await ExportAsync();
        Range[] frames = ListFrames(original);
        int seed = GetSetting("CAIRN_HOSTILE_SEED", 1);
        Random random = new(seed);
        using var directory = new TemporaryStore();
        await using (ObjectStore store = await directory.OpenAsync())
        {
            await store.SubmitAsync(Bystander, new StoreTransaction().Add(new CreateCollection()), default);
            for (int i = GetSetting("CAIRN_HOSTILE_INPUTS", 300); i > 0; i--)
            {
                byte[] archive = [.. original];
                Span<byte> frame = archive.AsSpan(frames[random.Next(frames.Length)]);
                Span<byte> header = frame.Slice(PreludeBytes, BinaryPrimitives.ReadInt32LittleEndian(frame[4..]));
                header[random.Next(header.Length)] = (byte)random.Next(random.Next(2) == 0 ? 20 : 256);
                RecomputeChecksums(archive, frames);
                Exception? failure = await Record.ExceptionAsync(() =>
                    PgArchive.ImportAsync(store, new MemoryStream(archive), default)
                );
                Assert.True(
                    failure is null or MalformedDataException or ArgumentException,
                    $"seed {seed}, input {i}: {failure}"
                );
                Assert.Equal(failure is null, store.CollectionExists(Exported));
                if (failure is null)
                {
                    await store.SubmitAsync(Exported, new StoreTransaction().Add(new RemoveCollection()), default);
                }
            }

            Assert.Empty(store.ListObjects(Bystander, null, 10));
        }

        Assert.Empty(StoreTool.Fsck(directory.Directory).Errors);
    }

    private static int GetSetting(string variable, int defaultValue) =>
        Environment.GetEnvironmentVariable(variable) is { } text
            ? int.Parse(text, CultureInfo.InvariantCulture)
            : defaultValue;

    /// <summary>Exports three objects, each with data, an xattr, an omap entry and two clones.</summary>
    private static async Task<byte[]> ExportAsync()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        StoreTransaction all = new StoreTransaction().Add(new CreateCollection()).Add(new SetMeta("info", new byte[3]));
        foreach (ObjectId id in "abc".Select(static name => new ObjectId(1, "", $"{name}")))
        {
            all.Add(new WriteData(id, 0, new byte[100]))
                .Add(new SetXattr(id, "x", new byte[2]))
                .Add(new SetOmap(id, "k", new byte[2]));
            for (ulong snapshot = 3; snapshot <= 6; snapshot += 3)
            {
                all.Add(new CloneObject(id, id.AtSnapshot(snapshot))).Add(new SetSnapshotInfo(id, snapshot, false));
                all.Add(new WriteData(id, snapshot, new byte[10]));
            }
        }

        await store.SubmitAsync(Exported, all, default);
        var archive = new MemoryStream();
        await PgArchive.ExportAsync(store, Exported, archive, default);
        return archive.ToArray();
    }

    /// <summary>Returns all frames except the last.</summary>
    private static Range[] ListFrames(byte[] archive)
    {
        List<Range> frames = [];
        for (int at = HeaderBytes; at < archive.Length - PreludeBytes; at = frames[^1].End.Value)
        {
            frames.Add(
                at..(at + PreludeBytes + BitConverter.ToInt32(archive, at + 4) + BitConverter.ToInt32(archive, at + 8))
            );
        }

        return [.. frames];
    }

    /// <summary>Recomputes all checksums.</summary>
    private static void RecomputeChecksums(Span<byte> archive, Range[] frames)
    {
        uint all = Crc32C.Compute(archive[..HeaderBytes]);
        foreach (Range frame in frames)
        {
            BinaryPrimitives.WriteUInt32LittleEndian(archive[frame], Crc32C.Compute(archive[frame][4..]));
            all = Crc32C.Append(all, archive[frame][..PreludeBytes]);
        }

        BinaryPrimitives.WriteUInt32LittleEndian(archive[^PreludeBytes..], all);
    }
}
