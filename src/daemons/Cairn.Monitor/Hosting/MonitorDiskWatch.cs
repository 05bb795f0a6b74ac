using Cairn.Daemons;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Ends a monitor whose disk hangs or is full. One whose disk hangs still talks to its peers: as the leader it would keep the lead and
/// commit nothing, and elections would wait for its vote, which it can't write down.
/// </summary>
internal sealed class MonitorDiskWatch(MonitorSettings settings, Func<string, Task> lastWords, TimeProvider time)
{
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(2);

    // EMFILE and ENFILE.
    private const int TooManyFiles = 24;
    private const int TooManyFilesOfAll = 23;

    /// <summary>The room of its file system, as last seen.</summary>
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
                // That others have left no file descriptors says nothing of the disk.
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
            // The log is mapped into memory: where it finds no room, the kernel ends the process.
            throw new IOException(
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
