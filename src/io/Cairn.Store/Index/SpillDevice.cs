using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using Cairn.Common;
using Cairn.Store.Devices;
using FASTER.core;

namespace Cairn.Store.Index;

/// <summary>
/// The device to which FASTER spills older pages: scratch files that are deleted at the next startup, with each block's CRC-32C kept in
/// memory. FASTER verifies nothing and would continue with the result of a failed read, so the failure is recorded here and thrown by every
/// later index call. It is not reported to FASTER, which would wait forever for the failed page when evicting or compacting it.
/// </summary>
internal sealed unsafe class SpillDevice : StorageDeviceBase
{
    private const string DirectoryName = "index";
    private const string Prefix = "spill.";

    [ThreadStatic]
    private static bool AsyncReadsEnabled;

    private readonly int _fileBytes;
    private readonly uint _pageBytes;
    private readonly ConcurrentDictionary<int, (IBlockFile File, uint[] Checksums)> _files = new();
    private IBlockStorage _storage;
    private Exception? _failure;

    /// <summary>The segments before this one are no longer needed, and have been deleted.</summary>
    private int _firstLiveSegment;

    public SpillDevice(IBlockStorage storage, int fileBytes, int pageBytes)
        : base(DirectoryName + "/" + Prefix, IBlockFile.BlockSize, -1 /* unlimited */)
    {
        _fileBytes = fileBytes;
        _pageBytes = (uint)pageBytes;
        SetStorage(storage);
    }

    public long Bytes => (long)_files.Count * _fileBytes;

    public bool IsUnused => _files.IsEmpty && Volatile.Read(ref _failure) is null;

    /// <summary>Spills to this storage from now on, and deletes the spill files that an earlier process left there.</summary>
    [MemberNotNull(nameof(_storage))]
    public void SetStorage(IBlockStorage storage)
    {
        _storage = storage;
        foreach (string name in storage.List(DirectoryName).Where(n => n.StartsWith(Prefix, StringComparison.Ordinal)))
        {
            storage.Delete(DirectoryName + "/" + name);
        }
    }

    public void ThrowIfFailed()
    {
        if (Volatile.Read(ref _failure) is { } failure)
        {
            throw new StoreFailedException($"I/O error on the index spill file: {failure.Message}", failure);
        }
    }

    public override void WriteAsync(
        IntPtr sourceAddress, int segmentId, ulong destinationAddress,
        uint numBytesToWrite, DeviceIOCompletionCallback callback, object context) =>
        ThreadPool.UnsafeQueueUserWorkItem(_ =>
        {
            try
            {
                (IBlockFile file, uint[] checksums) = _files.GetOrAdd(
                    segmentId, static (id, self) => (
                        self._storage.Open(GetFileName(id), create: true), new uint[self._fileBytes / IBlockFile.BlockSize]), this);
                var data = new ReadOnlySpan<byte>((void*)sourceAddress, (int)numBytesToWrite);
                for (int at = 0; at < data.Length; at += IBlockFile.BlockSize)
                {
                    checksums[((long)destinationAddress + at) / IBlockFile.BlockSize] = Crc32C.Compute(
                        data.Slice(at, IBlockFile.BlockSize));
                }

                file.Write((long)destinationAddress, data);
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                Fail(e);
            }

            callback(0, numBytesToWrite, context);
        }, null);

    /// <summary>
    /// Whether reads issued by this thread run concurrently. Otherwise each read completes synchronously, which is faster for a caller that
    /// waits for each one.
    /// </summary>
    public static bool AsyncReads { get => AsyncReadsEnabled; set => AsyncReadsEnabled = value; }

    public override void ReadAsync(
        int segmentId, ulong sourceAddress, IntPtr destinationAddress, uint readLength, DeviceIOCompletionCallback callback, object context)
    {
        if (AsyncReads)
        {
            ThreadPool.UnsafeQueueUserWorkItem(
                _ => Read(segmentId, sourceAddress, destinationAddress, readLength, callback, context), null);
        }
        else
        {
            Read(segmentId, sourceAddress, destinationAddress, readLength, callback, context);
        }
    }

    private void Read(
        int segmentId, ulong sourceAddress, IntPtr destinationAddress, uint readLength, DeviceIOCompletionCallback callback, object context)
    {
        // After another key's record in a chain, FASTER requests as many bytes as that record took. Stop at the end of the page, since the
        // next page may not have been written.
        var data = new Span<byte>((void*)destinationAddress, (int)Math.Min(readLength, _pageBytes - sourceAddress % _pageBytes));
        try
        {
            if (!_files.TryGetValue(segmentId, out var entry))
            {
                throw new IOException($"{GetFileName(segmentId)} is missing");
            }

            entry.File.Read((long)sourceAddress, data);
            for (int at = 0; at < data.Length; at += IBlockFile.BlockSize)
            {
                if (Crc32C.Compute(data.Slice(at, IBlockFile.BlockSize))
                    != entry.Checksums[((long)sourceAddress + at) / IBlockFile.BlockSize])
                {
                    throw new IOException($"checksum mismatch in {GetFileName(segmentId)} at offset {(long)sourceAddress + at}");
                }
            }
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            // A concurrently deleted segment is not a failure: its records were moved first, and the reader retries.
            if (segmentId >= Volatile.Read(ref _firstLiveSegment))
            {
                Fail(e);
            }

            data.Clear(); // FASTER parses the buffer, and treats zeroes as no record.
        }

        callback(0, readLength, context);
    }

    public override void RemoveSegmentAsync(int segment, AsyncCallback callback, IAsyncResult result)
    {
        Volatile.Write(ref _firstLiveSegment, Math.Max(_firstLiveSegment, segment + 1));
        Remove(segment);
        callback(result);
    }

    public override void Dispose()
    {
        foreach (int segment in _files.Keys)
        {
            Remove(segment);
        }
    }

    private static string GetFileName(int segment) => $"{DirectoryName}/{Prefix}{segment}";

    private void Fail(Exception e) => Interlocked.CompareExchange(ref _failure, e, null);

    private void Remove(int segment)
    {
        if (_files.TryRemove(segment, out var entry))
        {
            entry.File.Dispose();
            _storage.Delete(GetFileName(segment));
        }
    }
}
