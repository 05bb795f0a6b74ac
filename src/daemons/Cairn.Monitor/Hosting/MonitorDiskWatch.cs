using Cairn.Daemons;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Ends a monitor whose disk hangs or is full. With a hung disk it would still talk to its peers. As the leader it would keep the lead but
/// commit nothing, and elections would wait for a vote that it can't persist.
/// </summary>
internal sealed class MonitorDiskWatch(MonitorSettings settings, Func<string, Task> lastWords, TimeProvider time)
{
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(2);

    // EMFILE and ENFILE.
    private const int TooManyFiles = 24;
    private const int TooManyFilesOfAll = 23;

    /// <summary>The space on the monitor's file system at the last check.</summary>
    public DiskRoom Room { get; private set; } = new(0, 0);

    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            await Task.Delay(Pause, time, stop);
            try
            {
                Room = await Task.Run(() => Check(settings), stop).WaitAsync(settings.DiskTimeout, time, stop);
            }
            catch (TimeoutException)
            {
                HungDisk.End(
                    "cairn-mon",
                    $"the disk of {settings.DataDirectory} has not answered for {settings.DiskTimeout.TotalSeconds:0.#} s: "
                    + "ending, so that another monitor can lead",
                    lastWords);
            }
            catch (IOException e) when (e.HResult is TooManyFiles or TooManyFilesOfAll)
            {
                // Running out of file descriptors says nothing about the disk.
            }
        }
    }

    /// <exception cref="IOException">There is too little room, or the disk fails.</exception>
    public static DiskRoom Check(MonitorSettings settings)
    {
        DriveInfo disk = new(settings.DataDirectory);
        long avail = disk.AvailableFreeSpace;
        if (avail < settings.DataAvailMin)
        {
            // The log is memory-mapped, so the kernel kills the process if it runs out of space.
            throw new LowDiskSpaceException(
                $"{settings.DataDirectory} has room for {avail >> 20} MiB only, mon_data_avail_min is {settings.DataAvailMin >> 20} MiB");
        }

        using FileStream probe = new(Path.Combine(settings.DataDirectory, "probe"), FileMode.Create, FileAccess.Write);
        probe.WriteByte(0);
        probe.Flush(flushToDisk: true);
        return new DiskRoom(avail, disk.TotalSize);
    }
}

/// <summary>Bytes of a file system.</summary>
internal sealed record DiskRoom(long Available, long Total);

internal sealed class LowDiskSpaceException(string message) : IOException(message), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.NoSpace;
}
