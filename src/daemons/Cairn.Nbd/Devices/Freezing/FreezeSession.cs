using Cairn.Volumes.Freezing;

namespace Cairn.Nbd.Devices.Freezing;

/// <summary>
/// A set of file systems that are frozen for a snapshot. They are thawed when this is disposed, or after ten seconds at
/// the latest. A file lists them, so that the next process can thaw them if this one is killed.
/// </summary>
internal sealed class FreezeSession : IDisposable
{
    private static readonly TimeSpan FreezeTimeout = TimeSpan.FromSeconds(10);

    private readonly Lock _lock = new();
    private readonly List<string> _frozen = [];
    private readonly string _recordPath;
    private readonly ITimer _timer;
    private bool _isThawed;

    private FreezeSession(string recordPath, TimeProvider time)
    {
        _recordPath = recordPath;
        _timer = time.CreateTimer(
            static state => ((FreezeSession)state!).Thaw(),
            this,
            FreezeTimeout,
            Timeout.InfiniteTimeSpan
        );
    }

    /// <summary>Freezes the file systems, and returns when all are frozen.</summary>
    /// <param name="recordPath">The file that lists them for the next process.</param>
    /// <exception cref="IOException">A file system cannot be frozen. The others are thawed again.</exception>
    public static FreezeSession Freeze(IReadOnlyList<string> mountPoints, string recordPath, TimeProvider time)
    {
        foreach (string mountPoint in mountPoints)
        {
            FsFreeze.Sync(mountPoint);
        }

        File.WriteAllLines(recordPath, mountPoints);
        FreezeSession session = new(recordPath, time);
        try
        {
            foreach (string mountPoint in mountPoints)
            {
                FsFreeze.Freeze(mountPoint);
                session.Add(mountPoint);
            }

            return session;
        }
        catch
        {
            session.Dispose();
            throw;
        }
    }

    /// <summary>Thaws the file systems that a killed process left frozen.</summary>
    public static void ThawAfterCrash(string recordPath)
    {
        if (File.Exists(recordPath))
        {
            ThawAll(File.ReadAllLines(recordPath));
            File.Delete(recordPath);
        }
    }

    /// <summary>Thaws the file systems.</summary>
    /// <returns>Whether all of them stayed frozen until now.</returns>
    public bool Thaw()
    {
        lock (_lock)
        {
            bool stayedFrozen = false;
            if (_frozen.Count > 0)
            {
                stayedFrozen = ThawAll(_frozen);
            }

            _frozen.Clear();
            _isThawed = true;
            File.Delete(_recordPath);
            return stayedFrozen;
        }
    }

    public void Dispose()
    {
        _timer.Dispose();
        Thaw();
    }

    /// <summary>Records a file system that has just been frozen, so that the next thaw includes it.</summary>
    /// <exception cref="IOException">The session has timed out in the meantime.</exception>
    private void Add(string mountPoint)
    {
        lock (_lock)
        {
            _frozen.Add(mountPoint);
            if (!_isThawed)
            {
                return;
            }
        }

        throw new IOException($"timed out after {FreezeTimeout.TotalSeconds} s while freezing {mountPoint}");
    }

    /// <returns>Whether all of the file systems were still frozen.</returns>
    private static bool ThawAll(IReadOnlyList<string> mountPoints)
    {
        bool stayedFrozen = true;
        foreach (string mountPoint in mountPoints)
        {
            try
            {
                stayedFrozen &= FsFreeze.Thaw(mountPoint);
            }
            catch (IOException)
            {
                stayedFrozen = false; // The file system is no longer mounted.
            }
        }

        return stayedFrozen;
    }
}
