using System.Buffers.Binary;
using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>An exported PG may be damaged, or made by somebody who means harm. <c>scripts/soak hostile</c> tries more of them.</summary>
public sealed class SpoiledArchiveTests
{
    private const int FirstBytes = 32;
    private const int PreludeBytes = 12;

    private static readonly PgId Exported = new(1, 0);
    private static readonly PgId Bystander = new(1, 1);

    [Fact]
    public async Task An_archive_that_lacks_frames_or_ends_in_zeroes_is_not_taken_for_a_smaller_pg()
    {
        byte[] whole = await ExportAsync();
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        foreach (Range frame in FramesOf(whole))
        {
            await RefusedAsync([.. whole[..frame.Start], .. whole[frame.End..]]);
            await RefusedAsync([.. whole[..frame.Start], .. new byte[whole[frame.Start..].Length]]);
        }

        async Task RefusedAsync(byte[] archive)
        {
            await Assert.ThrowsAsync<MalformedDataException>(() => PgArchive.ImportAsync(store, new MemoryStream(archive), default));
            Assert.False(store.CollectionExists(Exported));
        }
    }

    [Fact]
    public async Task An_archive_of_an_older_program_is_imported()
    {
        byte[] archive = await ExportAsync();
        archive[7] = (byte)'1';
        archive.AsSpan(^PreludeBytes).Clear();
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        await PgArchive.ImportAsync(store, new MemoryStream(archive), default);
        Assert.Equal(3, store.ListObjects(Exported, null, 10).Count);
    }

    [Fact]
    public async Task Whatever_stands_behind_right_checksums_is_imported_or_refused_and_the_store_stays_sound()
    {
        byte[] whole = await ExportAsync();
        Range[] frames = FramesOf(whole);
        int seed = NumberOf("CAIRN_HOSTILE_SEED", 1);
        Random random = new(seed);
        using var directory = new TemporaryStore();
        await using (ObjectStore store = await directory.OpenAsync())
        {
            await store.SubmitAsync(Bystander, new StoreTransaction().Add(new CreateCollection()), default);
            for (int i = NumberOf("CAIRN_HOSTILE_INPUTS", 300); i > 0; i--)
            {
                byte[] archive = [.. whole];
                Span<byte> frame = archive.AsSpan(frames[random.Next(frames.Length)]);
                Span<byte> header = frame.Slice(PreludeBytes, BinaryPrimitives.ReadInt32LittleEndian(frame[4..]));
                header[random.Next(header.Length)] = (byte)random.Next(random.Next(2) == 0 ? 20 : 256);
                Seal(archive, frames);
                Exception? failure = await Record.ExceptionAsync(() => PgArchive.ImportAsync(store, new MemoryStream(archive), default));
                Assert.True(failure is null or MalformedDataException or ArgumentException, $"seed {seed}, input {i}: {failure}");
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

    private static int NumberOf(string variable, int otherwise) =>
        Environment.GetEnvironmentVariable(variable) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;

    /// <summary>Three objects with data, an xattr, an omap entry, and two older states each.</summary>
    private static async Task<byte[]> ExportAsync()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        StoreTransaction all = new StoreTransaction().Add(new CreateCollection()).Add(new SetMeta("info", new byte[3]));
        foreach (ObjectId id in "abc".Select(static name => new ObjectId(1, "", $"{name}")))
        {
            all.Add(new WriteData(id, 0, new byte[100])).Add(new SetXattr(id, "x", new byte[2])).Add(new SetOmap(id, "k", new byte[2]));
            for (ulong snapshot = 3; snapshot <= 6; snapshot += 3)
            {
                all.Add(new CloneObject(id, id.At(snapshot))).Add(new SetShown(id, snapshot, false));
                all.Add(new WriteData(id, snapshot, new byte[10]));
            }
        }

        await store.SubmitAsync(Exported, all, default);
        var archive = new MemoryStream();
        await PgArchive.ExportAsync(store, Exported, archive, default);
        return archive.ToArray();
    }

    /// <summary>All frames but the last.</summary>
    private static Range[] FramesOf(byte[] archive)
    {
        List<Range> frames = [];
        for (int at = FirstBytes; at < archive.Length - PreludeBytes; at = frames[^1].End.Value)
        {
            frames.Add(at..(at + PreludeBytes + BitConverter.ToInt32(archive, at + 4) + BitConverter.ToInt32(archive, at + 8)));
        }

        return [.. frames];
    }

    /// <summary>Makes all checksums right.</summary>
    private static void Seal(Span<byte> archive, Range[] frames)
    {
        uint all = Crc32C.Compute(archive[..FirstBytes]);
        foreach (Range frame in frames)
        {
            BinaryPrimitives.WriteUInt32LittleEndian(archive[frame], Crc32C.Compute(archive[frame][4..]));
            all = Crc32C.Append(all, archive[frame][..PreludeBytes]);
        }

        BinaryPrimitives.WriteUInt32LittleEndian(archive[^PreludeBytes..], all);
    }
}
