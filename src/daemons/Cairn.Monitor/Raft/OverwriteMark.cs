using System.Buffers.Binary;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Records on disk which log entries are being overwritten. The library overwrites in place, and at startup trusts everything up to its
/// checkpoint's last entry. If a monitor stopped midway, the library would refuse the log, or mistake old entries for successors of the new
/// ones.
/// </summary>
internal sealed class OverwriteMark(string directory)
{
    private const int CheckpointBytes = 20; // u32 version, i64 committed, i64 last; little endian.
    private const int CheckpointVersion = 1;
    private const int LastAt = 12;

    private readonly string _path = Path.Combine(directory, "overwriting");

    /// <summary>The first index that is being overwritten, or 0 if there is none.</summary>
    public long First { get; private set; }

    /// <summary>
    /// Truncates the log before the entries that were being overwritten. That is safe: a newer leader had rejected the old entries, and has
    /// not counted the new ones yet. Call this before the log is opened.
    /// </summary>
    /// <exception cref="IOException">The checkpoint has a form that this program does not know.</exception>
    public static void CutOff(string directory)
    {
        OverwriteMark mark = new(directory);
        if (!File.Exists(mark._path))
        {
            return;
        }

        byte[] found = File.ReadAllBytes(mark._path);
        long first = found.Length == sizeof(long) ? BinaryPrimitives.ReadInt64LittleEndian(found) : 0;
        if (first == 0)
        {
            return;
        }

        string path = Path.Combine(directory, "checkpoint");
        byte[] checkpoint = File.ReadAllBytes(path);
        if (checkpoint.Length != CheckpointBytes || BinaryPrimitives.ReadInt32LittleEndian(checkpoint) != CheckpointVersion)
        {
            throw new IOException(
                $"{path} is not of version {CheckpointVersion}, and the log was being written over from entry {first} on when this "
                + "monitor stopped");
        }

        long committed = BinaryPrimitives.ReadInt64LittleEndian(checkpoint.AsSpan(4));
        long last = BinaryPrimitives.ReadInt64LittleEndian(checkpoint.AsSpan(LastAt));
        if (committed < first && first <= last)
        {
            WriteDurably(path, LastAt, first - 1);
        }

        mark.Clear();
    }

    /// <summary>Sets the mark, durably.</summary>
    public void Set(long first)
    {
        First = First == 0 ? first : Math.Min(First, first);
        WriteDurably(_path, 0, First);
    }

    /// <summary>Clears the mark, durably. Otherwise a restart would cut off entries that were acknowledged since.</summary>
    public void Clear()
    {
        WriteDurably(_path, 0, 0);
        First = 0;
    }

    private static void WriteDurably(string path, long offset, long value)
    {
        byte[] bytes = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, value);
        using SafeFileHandle file = File.OpenHandle(path, FileMode.OpenOrCreate, FileAccess.Write);
        RandomAccess.Write(file, bytes, offset);
        RandomAccess.FlushToDisk(file);
    }
}
