using Cairn.Volumes.Freezing;

namespace Cairn.Nbd.Devices.Freezing;

/// <summary>
/// File systems that are frozen for a snapshot. They are thawed when this is disposed, and after ten seconds in any case. A file lists
/// them, so that the next process can thaw them if this one is killed.
/// </summary>
internal sealed class FrozenFileSystems : IDisposable
{
    private static readonly TimeSpan s_pauseMax = TimeSpan.FromSeconds(10);

    private readonly Lock _lock = new();
    private readonly List<string> _frozen = [];
    private readonly string _record;
    private readonly ITimer _limit;
    private bool _isOver;

    private FrozenFileSystems(string record, TimeProvider time)
    {
        _record = record;
        _limit = time.CreateTimer(static state => ((FrozenFileSystems)state!).Thaw(), this, s_pauseMax, Timeout.InfiniteTimeSpan);
    }

    /// <summary>Freezes the file systems, and returns when all are frozen.</summary>
    /// <param name="record">The file that lists them for the next process.</param>
    /// <exception cref="IOException">One can't be frozen. The others are thawed again.</exception>
    public static FrozenFileSystems Freeze(IReadOnlyList<string> mountPoints, string record, TimeProvider time)
    {
        foreach (string mountPoint in mountPoints)
        {
            FileSystemPause.Write(mountPoint);
        }

        File.WriteAllLines(record, mountPoints);
        FrozenFileSystems all = new(record, time);
        try
        {
            foreach (string mountPoint in mountPoints)
            {
                FileSystemPause.Begin(mountPoint);
                all.Add(mountPoint);
            }

            return all;
        }
        catch
        {
            all.Dispose();
            throw;
        }
    }

    /// <summary>Thaws the file systems that a killed process left frozen.</summary>
    public static void Recover(string record)
    {
        if (File.Exists(record))
        {
            ThawAll(File.ReadAllLines(record));
            File.Delete(record);
        }
    }

    /// <summary>Thaws the file systems.</summary>
    /// <returns>Whether all of them stayed frozen until now.</returns>
    public bool Thaw()
    {
        lock (_lock)
        {
            bool held = _frozen.Count > 0 && ThawAll(_frozen);
            _frozen.Clear();
            _isOver = true;
            File.Delete(_record);
            return held;
        }
    }

    public void Dispose()
    {
        _limit.Dispose();
        Thaw();
    }

    private void Add(string mountPoint)
    {
        lock (_lock)
        {
            _frozen.Add(mountPoint);
            if (!_isOver)
            {
                return;
            }
        }

        throw new IOException($"it took longer than {s_pauseMax.TotalSeconds} s until {mountPoint} was written down");
    }

    private static bool ThawAll(IReadOnlyList<string> mountPoints)
    {
        bool held = true;
        foreach (string mountPoint in mountPoints)
        {
            try
            {
                held &= FileSystemPause.End(mountPoint);
            }
            catch (IOException)
            {
                held = false; // It is not mounted any more.
            }
        }

        return held;
    }
}
