using Cairn.Daemons;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Stops a monitor whose disk is hung or full. With a hung disk, it would still respond to its peers: as the leader it
/// would keep its leadership but commit nothing, and elections would wait for a vote that it cannot persist.
/// </summary>
internal sealed class MonitorDiskWatchdog(MonitorSettings settings, Func<string, Task> reportExit, TimeProvider time)
{
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(2);

    private const int TooManyFiles = 24; // EMFILE
    private const int TooManyFilesInSystem = 23; // ENFILE

    /// <summary>The space on the monitor's file system at the last check.</summary>
    public DiskSpace Space { get; private set; } = new(0, 0);

    /// <summary>
    /// Checks the disk periodically. A disk that hangs ends the process, and one that is full or has failed ends this
    /// task with an exception.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            await Task.Delay(CheckInterval, time, stop);
            try
            {
                // The check blocks if the disk hangs, so it runs on another thread and is awaited with a timeout.
                Task<DiskSpace> check = Task.Run(() => CheckDisk(settings), stop);
                Space = await check.WaitAsync(settings.DiskTimeout, time, stop);
            }
            catch (TimeoutException)
            {
                HungDiskHandler.KillProcess(
                    "cairn-mon",
                    $"the disk containing {settings.DataDirectory} "
                        + $"has not responded for {settings.DiskTimeout.TotalSeconds:0.#} s; "
                        + "exiting so that another monitor can become the leader",
                    reportExit
                );
            }
            catch (IOException e) when (e.HResult is TooManyFiles or TooManyFilesInSystem)
            {
                // Running out of file descriptors does not indicate a disk problem.
            }
        }
    }

    /// <summary>Checks that the disk has enough free space and can flush a write, and returns its space.</summary>
    /// <exception cref="IOException">There is too little free space, or the disk has failed.</exception>
    public static DiskSpace CheckDisk(MonitorSettings settings)
    {
        DriveInfo disk = new(settings.DataDirectory);
        long available = disk.AvailableFreeSpace;
        if (available < settings.MinAvailableBytes)
        {
            // The log is memory-mapped, so the kernel kills the process if it runs out of space.
            throw new LowDiskSpaceException(
                $"only {available >> 20} MiB available in {settings.DataDirectory}, "
                    + $"which is below mon_data_avail_min ({settings.MinAvailableBytes >> 20} MiB)"
            );
        }

        using FileStream probe = new(Path.Combine(settings.DataDirectory, "probe"), FileMode.Create, FileAccess.Write);
        probe.WriteByte(0);
        probe.Flush(flushToDisk: true);
        return new DiskSpace(available, disk.TotalSize);
    }
}

/// <summary>The available and total bytes of a file system.</summary>
internal sealed record DiskSpace(long Available, long Total);

/// <summary>The monitor's file system has less free space than <c>mon_data_avail_min</c>.</summary>
internal sealed class LowDiskSpaceException(string message) : IOException(message), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.NoSpace;
}
