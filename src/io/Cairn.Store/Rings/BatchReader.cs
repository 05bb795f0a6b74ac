using Cairn.Store.Devices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Rings;

/// <summary>One read of whole blocks.</summary>
internal readonly record struct BlockRead(IBlockFile File, long Offset, IoBuffer Buffer)
{
    /// <returns>Null if a ring would need more than one operation.</returns>
    public FileLocation? Locate() => File.FindPhysicalLocation(Offset, Buffer.Length, forWrite: false);
}

/// <summary>
/// Sends many reads to the disk together and waits for them, on any thread. One at a time, an SSD delivers a tenth of
/// its rate.
/// </summary>
internal static unsafe class BatchReader
{
    /// <summary>Performs as many of the reads as possible together, through a pooled io_uring.</summary>
    /// <returns>
    /// For each read, whether it is complete. The caller performs the others itself, which also diagnoses any error.
    /// </returns>
    public static bool[] TryRead(ReadOnlySpan<BlockRead> reads, bool usesPageCache)
    {
        bool[] isRead = new bool[reads.Length];
        IoUring? ring = null;

        // Each prepared read holds a reference to its file, so that the descriptor is not reused in the meantime.
        List<SafeFileHandle> preparedHandles = [];
        for (int i = 0; i < reads.Length; i++)
        {
            // A ring can only read a contiguous range of a real file. Other reads are left to the caller.
            FileLocation? location = reads[i].Locate();
            if (location?.File is not PosixBlockFile file)
            {
                continue;
            }

            // The ring is rented for the first suitable read. There is none if io_uring is unavailable.
            ring ??= IoUringPool.Rent();
            if (ring is null)
            {
                continue;
            }

            SafeFileHandle? handle = TryHold(file, usesPageCache);
            if (handle is null)
            {
                continue;
            }

            preparedHandles.Add(handle);
            ring.Prepare(CreateSubmission(handle, location.Value.Offset, reads[i].Buffer, tag: i));

            // A full ring must be emptied before it takes more reads.
            if (preparedHandles.Count == IoUringPool.Entries)
            {
                CompletePreparedReads(ring, preparedHandles, reads, isRead);
            }
        }

        if (ring is not null)
        {
            CompletePreparedReads(ring, preparedHandles, reads, isRead);
            IoUringPool.Return(ring);
        }

        return isRead;
    }

    private static IoUring.SubmissionEntry CreateSubmission(
        SafeFileHandle file,
        long offset,
        IoBuffer buffer,
        int tag
    ) =>
        new()
        {
            Operation = IoUring.Read,
            File = (int)file.DangerousGetHandle(),
            Offset = offset,
            Address = buffer.Start,
            Length = buffer.Length,
            Tag = tag,
        };

    /// <summary>
    /// Performs the reads that have been prepared, records which of them succeeded, and releases their files.
    /// </summary>
    private static void CompletePreparedReads(
        IoUring ring,
        List<SafeFileHandle> preparedHandles,
        ReadOnlySpan<BlockRead> reads,
        bool[] isRead
    )
    {
        if (preparedHandles.Count == 0)
        {
            return;
        }

        ring.SubmitAndWait(preparedHandles.Count);
        while (ring.TryReap(out IoUring.CompletionEntry completion))
        {
            // The tag is the index of the read, and the result is the number of bytes read or a negative errno.
            int index = (int)completion.Tag;
            isRead[index] = completion.Result == reads[index].Buffer.Length;
        }

        foreach (SafeFileHandle handle in preparedHandles)
        {
            handle.DangerousRelease();
        }

        preparedHandles.Clear();
    }

    /// <summary>Adds a reference to the file's handle, which the caller must release.</summary>
    /// <returns>Null if the handle cannot be opened or has been closed.</returns>
    private static SafeFileHandle? TryHold(PosixBlockFile file, bool usesPageCache)
    {
        try
        {
            SafeFileHandle handle = usesPageCache ? file.CachedHandle : file.Handle;
            bool isHeld = false;
            handle.DangerousAddRef(ref isHeld);
            return handle;
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            return null;
        }
    }
}
