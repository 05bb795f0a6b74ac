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
    /// <returns>
    /// For each read, whether it is complete. The caller performs the others itself, which also diagnoses any error.
    /// </returns>
    public static bool[] TryRead(ReadOnlySpan<BlockRead> reads, bool usesPageCache)
    {
        bool[] isRead = new bool[reads.Length];
        IoUring? ring = null;
        List<SafeFileHandle> held = [];
        for (int i = 0; i < reads.Length; i++)
        {
            if (
                reads[i].Locate() is { File: PosixBlockFile file } location
                && (ring ??= IoUringPool.Rent()) is not null
                && TryHold(file, usesPageCache) is { } handle
            )
            {
                held.Add(handle);
                ring!.Prepare(
                    new IoUring.SubmissionEntry
                    {
                        Operation = IoUring.Read,
                        File = (int)handle.DangerousGetHandle(),
                        Offset = location.Offset,
                        Address = reads[i].Buffer.Start,
                        Length = reads[i].Buffer.Length,
                        Tag = i,
                    }
                );
            }

            if (held.Count == IoUringPool.Entries || (held.Count > 0 && i == reads.Length - 1))
            {
                ring!.SubmitAndWait(held.Count);
                while (ring.TryReap(out IoUring.CompletionEntry done))
                {
                    isRead[done.Tag] = done.Result == reads[(int)done.Tag].Buffer.Length;
                }

                held.ForEach(static h => h.DangerousRelease());
                held.Clear();
            }
        }

        if (ring is not null)
        {
            IoUringPool.Return(ring);
        }

        return isRead;
    }

    private static SafeFileHandle? TryHold(PosixBlockFile file, bool usesPageCache)
    {
        try
        {
            (SafeFileHandle handle, bool isHeld) = (usesPageCache ? file.CachedHandle : file.Handle, false);
            handle.DangerousAddRef(ref isHeld);
            return handle;
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            return null;
        }
    }
}
