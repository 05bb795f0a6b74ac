using Cairn.Buckets.Compression;
using Cairn.Buckets.Data;
using Cairn.Client;
using CsCheck;
using Google.Protobuf;
using static Cairn.S3.Tests.Compression.CompressionSamples;

namespace Cairn.S3.Tests.Compression;

/// <summary>These blobs are inline, so they need no pool, but are cut and encrypted like others.</summary>
public sealed class CompressingBlobStoreTests
{
    private const int Frame = 200;

    private static readonly byte[] Key = new byte[32];

    /// <summary>Runs of text and of noise, which start anywhere in a frame.</summary>
    private static readonly Gen<byte[]> MixedData = Gen.Select(Gen.Bool, Gen.Int[0, 1500], Gen.Int[0, 9999])
        .Select(static (isText, size, seed) => isText ? CreateText(size, seed) : CreateNoise(size, seed))
        .Array[0, 4]
        .Select(static runs => runs.SelectMany(static run => run).ToArray());

    private readonly BufferBudget _budget = new(buffers: 1);

    [Fact]
    public Task Any_range_of_any_mix_of_frames_and_blobs_is_read_as_it_was_written()
    {
        int[] frameSizes = [0, 64, 100, 257];
        var parts = Gen.Select(MixedData, Gen.Int[0, 3].Select(i => frameSizes[i])).Array[1, 4];
        return Gen.Select(parts, Gen.Bool, Gen.Int[20, 500], Gen.Int).SampleAsync(CheckAsync, iter: 150, threads: 1);

        async Task CheckAsync((byte[] Data, int FrameBytes)[] written, bool isEncrypted, int pieceBytes, int seed)
        {
            byte[]? key = isEncrypted ? Key : null;
            CompressingBlobStore store = CreateStore(isEncrypted ? SegmentCipher.StoredBytes : pieceBytes);
            List<Blob> blobs = [];
            foreach ((byte[] data, int frameBytes) in written)
            {
                blobs.Add(await WriteAsync(store, data, frameBytes, key));
            }

            byte[] all = [.. written.SelectMany(static part => part.Data)];
            Assert.Equal(all, await ConcatenateAsync(store.ReadAsync(blobs, 0, all.Length, key, default)));

            Random random = new(seed);
            for (int i = 0; i < 4; i++)
            {
                int start = random.Next(all.Length + 1);
                int length = random.Next(all.Length - start + 1);
                byte[] read = await ConcatenateAsync(store.ReadAsync(blobs, start, length, key, default));
                Assert.Equal(all[start..(start + length)], read);
            }
        }
    }

    [Fact]
    public async Task Frames_and_the_table_can_span_encrypted_segments_and_sections()
    {
        const int FrameBytes = 64;
        byte[] data = [.. new byte[500], .. CreateNoise(70_000), .. new byte[FrameLayout.SectionFrames * FrameBytes]];
        CompressingBlobStore store = CreateStore(SegmentCipher.StoredBytes);
        Blob blob = await WriteAsync(store, data, FrameBytes, Key);

        byte[] read = await ConcatenateAsync(store.ReadAsync([blob], 100, data.Length - 200, Key, default));

        Assert.True(read.AsSpan().SequenceEqual(data.AsSpan(100..^100)));
    }

    [Fact]
    public async Task Noise_is_stored_exactly_as_without_compression()
    {
        byte[] noise = CreateNoise(30 * Frame);

        Blob blob = await WriteAsync(CreateStore(), noise, Frame);

        Assert.Null(blob.Compression);
        Assert.Equal(noise, blob.Inline.ToByteArray());
    }

    [Fact]
    public async Task After_noise_only_every_eighth_frame_is_examined_until_one_compresses()
    {
        byte[] data = [.. CreateNoise(9 * Frame), .. new byte[11 * Frame]];

        Blob blob = await WriteAsync(CreateStore(), data, Frame);

        bool[] expected = [.. Enumerable.Range(0, 20).Select(static frame => frame < 16)];
        Assert.Equal(expected, PlanReads(blob, new ByteRange(0, data.Length)).Select(static read => read.IsRaw));
    }

    [Fact]
    public async Task A_sample_decides_about_a_frame_unless_the_previous_one_was_compressed()
    {
        byte[] misleading = [.. new byte[10_000], .. CreateNoise(10_000), .. new byte[10_000]];
        byte[] data = [.. misleading, .. new byte[misleading.Length], .. misleading];

        Blob blob = await WriteAsync(CreateStore(), data, frameBytes: misleading.Length);

        FrameRead[] reads = PlanReads(blob, new ByteRange(0, data.Length));
        Assert.Equal([true, false, false], reads.Select(static read => read.IsRaw));
    }

    [Theory]
    [InlineData(100, false)]
    [InlineData(200, true)]
    public async Task A_frame_must_save_an_eighth(int zeros, bool isCompressed)
    {
        byte[] data = [.. new byte[zeros], .. CreateNoise(1000 - zeros)];

        Blob blob = await WriteAsync(CreateStore(), data, frameBytes: 1000);

        Assert.Equal(isCompressed, blob.Compression is not null);
    }

    [Fact]
    public async Task The_worst_case_covers_a_table_that_is_larger_than_the_savings()
    {
        byte[] data = [.. new byte[Frame], .. CreateNoise(40 * Frame)];

        Blob blob = await WriteAsync(CreateStore(), data, Frame);

        long worstCase = FrameLayout.DescribeWorstCase(data.Length, Frame)!.EncodedSize;
        Assert.InRange(blob.Inline.Length, data.Length + 1, worstCase);
    }

    [Theory]
    [InlineData(50)]
    [InlineData(5 * Frame)]
    public async Task A_body_that_is_too_long_is_refused_although_it_would_fit_after_compression(int maxSize)
    {
        Blob blob = CreateBlob(maxSize, Frame, key: null);

        S3Exception error = await Assert.ThrowsAsync<S3Exception>(() =>
            CreateStore().WriteAsync(blob, new MemoryStream(new byte[maxSize + 1]), key: null, default)
        );

        Assert.Equal(S3Error.EntityTooLarge, error.Error);
        Assert.True(_budget.TryReserve());
    }

    [Fact]
    public async Task A_range_needs_only_its_own_frames_and_their_entries()
    {
        Blob blob = await WriteAsync(CreateStore(), CreateText(100 * Frame), Frame);
        ByteRange wanted = new((50 * Frame) + 1, 52 * Frame);

        Assert.Equal(3 * FrameLayout.EntryBytes, FrameLayout.Of(blob).LocateEntries(wanted).Length);
        Assert.Equal(2, PlanReads(blob, wanted).Length);
    }

    [Fact]
    public async Task A_transfer_counts_against_the_budget_until_it_is_abandoned()
    {
        CompressingBlobStore store = CreateStore();
        Blob blob = await WriteAsync(store, CreateText(5 * Frame), Frame);

        await using (var chunks = store.ReadAsync([blob], 0, blob.Size, key: null, default).GetAsyncEnumerator())
        {
            await chunks.MoveNextAsync();
            Assert.False(_budget.TryReserve());
        }

        Assert.True(_budget.TryReserve());
    }

    [Fact]
    public async Task Damage_to_a_compressed_frame_or_to_the_table_never_yields_wrong_data()
    {
        byte[] data = [.. CreateText(Frame), .. CreateNoise(Frame), .. CreateText(Frame)];
        Blob blob = await WriteAsync(CreateStore(), data, Frame);
        FrameRead raw = PlanReads(blob, new ByteRange(0, data.Length)).Single(static read => read.IsRaw);

        // A raw frame is protected like uncompressed data, by the checksums of the OSDs.
        foreach (int offset in Enumerable.Range(0, blob.Inline.Length).Where(i => i < raw.Offset || i >= raw.End))
        {
            byte[] stored = blob.Inline.ToByteArray();
            stored[offset] ^= (byte)(1 << (offset % 8));

            byte[]? read = await TryReadAsync(new Blob(blob) { Inline = ByteString.CopyFrom(stored) }, 0, data.Length);

            Assert.True(read is null || read.SequenceEqual(data), $"damage at offset {offset} was not noticed");
        }
    }

    [Fact]
    public async Task Entries_that_have_moved_do_not_select_another_raw_frame()
    {
        byte[] data = [.. CreateText(Frame), .. CreateNoise(4 * Frame)];
        Blob blob = await WriteAsync(CreateStore(), data, Frame);
        byte[] stored = blob.Inline.ToByteArray();
        Span<byte> table = stored.AsSpan(^(4 * FrameLayout.EntryBytes));
        table[FrameLayout.EntryBytes..].CopyTo(table);
        blob.Inline = ByteString.CopyFrom(stored);

        Assert.Null(await TryReadAsync(blob, offset: Frame, length: Frame));
    }

    [Theory]
    [InlineData(1000, 1000)]
    [InlineData(100_000, 100_000)]
    [InlineData(50_000, 0)]
    [InlineData(50_000, int.MaxValue)]
    [InlineData(long.MaxValue, 1)]
    public async Task A_frame_that_does_not_match_a_forged_record_is_an_error(long size, int frameBytes)
    {
        Blob blob = await WriteAsync(CreateStore(), new byte[50_000], FrameLayout.MaxFrameBytes);
        blob.Size = size;
        blob.Compression.FrameBytes = frameBytes;

        Assert.Null(await TryReadAsync(blob, offset: 0, length: 1000));
    }

    /// <param name="frameBytes">0 for a blob that is not compressed.</param>
    private static Blob CreateBlob(int maxSize, int frameBytes, byte[]? key) =>
        new()
        {
            Id = "blob",
            Size = maxSize,
            Inline = ByteString.Empty,
            IsEncrypted = key is not null,
            Compression = frameBytes == 0 ? null : FrameLayout.DescribeWorstCase(maxSize, frameBytes),
        };

    private static async Task<Blob> WriteAsync(
        CompressingBlobStore store,
        byte[] data,
        int frameBytes,
        byte[]? key = null
    )
    {
        Blob blob = CreateBlob(data.Length, frameBytes, key);
        await store.WriteAsync(blob, new MemoryStream(data), key, default);
        Assert.Equal(data.Length, blob.Size);
        Assert.Equal(blob.Inline.Length, SegmentCipher.GetStoredSize(blob));
        return blob;
    }

    private static FrameRead[] PlanReads(Blob blob, ByteRange wanted)
    {
        FrameLayout layout = FrameLayout.Of(blob);
        ByteRange entries = layout.LocateEntries(wanted);
        return layout.PlanReads(wanted, blob.Inline.Span[(int)entries.Start..(int)entries.End]);
    }

    private CompressingBlobStore CreateStore(int pieceBytes = 4 << 20)
    {
        Lazy<PoolContext> noPool = new(static () => throw new InvalidOperationException("the blob is not inline"));
        BucketRecord bucket = new() { PieceBytes = pieceBytes };
        return new CompressingBlobStore(new BlobStore(noPool, losses: default, bucket, _budget) { OpenedIn = default });
    }

    /// <returns>Null if the read has reported damage.</returns>
    private async Task<byte[]?> TryReadAsync(Blob blob, long offset, long length)
    {
        try
        {
            return await ConcatenateAsync(CreateStore().ReadAsync([blob], offset, length, key: null, default));
        }
        catch (CairnException e) when (e.Status == CairnStatus.IoError)
        {
            return null;
        }
    }
}
