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
    /// <summary>
    /// Performs as many of the reads as possible together. They are queued in a pooled ring (an io_uring), which is
    /// submitted and waited for whenever it is full, and once more at the end.
    /// </summary>
    /// <param name="usesPageCache">True to read through the kernel's page cache, or false for direct I/O.</param>
    /// <returns>
    /// For each read, whether it is complete. The caller performs the others itself, which also diagnoses any error.
    /// </returns>
    public static bool[] TryRead(ReadOnlySpan<BlockRead> reads, bool usesPageCache)
    {
        bool[] isCompleted = new bool[reads.Length];
        IoUring? ring = null;

        // Each prepared read holds a reference to its file, so that the descriptor is not reused in the meantime.
        List<SafeFileHandle> heldHandles = [];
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

            // A file has one handle for cached reads and one for direct I/O. Null means closed or failed to open.
            SafeFileHandle? handle = TryAcquireHandle(file, usesPageCache);
            if (handle is null)
            {
                continue;
            }

            heldHandles.Add(handle);
            ring.Prepare(CreateSubmission(handle, location.Value.Offset, reads[i].Buffer, tag: i));

            // Submitting a full ring sets isCompleted for its successful reads, and releases and clears heldHandles.
            if (heldHandles.Count == IoUringPool.Entries)
            {
                SubmitReadsAndMarkCompleted(ring, heldHandles, reads, isCompleted);
            }
        }

        // The last batch may not have filled the ring.
        if (ring is not null)
        {
            SubmitReadsAndMarkCompleted(ring, heldHandles, reads, isCompleted);
            IoUringPool.Return(ring);
        }

        return isCompleted;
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
    private static void SubmitReadsAndMarkCompleted(
        IoUring ring,
        List<SafeFileHandle> heldHandles,
        ReadOnlySpan<BlockRead> reads,
        bool[] isCompleted
    )
    {
        if (heldHandles.Count == 0)
        {
            return;
        }

        ring.SubmitAndWait(heldHandles.Count);
        while (ring.TryReap(out IoUring.CompletionEntry completion))
        {
            // The tag is the index of the read, and the result is the number of bytes read or a negative errno.
            int index = (int)completion.Tag;
            isCompleted[index] = completion.Result == reads[index].Buffer.Length;
        }

        foreach (SafeFileHandle handle in heldHandles)
        {
            handle.DangerousRelease();
        }

        heldHandles.Clear();
    }

    /// <summary>Adds a reference to the file's handle, which the caller must release.</summary>
    /// <returns>Null if the handle cannot be opened or has been closed.</returns>
    private static SafeFileHandle? TryAcquireHandle(PosixBlockFile file, bool usesPageCache)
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
