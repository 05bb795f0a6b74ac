using System.Buffers.Binary;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Records on disk which log entries are being overwritten. DotNext overwrites in place, and at startup trusts
/// everything up to the last entry in its checkpoint. If a monitor stopped midway, DotNext would reject the log, or
/// mistake old entries for successors of the new ones.
/// </summary>
internal sealed class WalOverwriteMarker(string directory)
{
    // DotNext's checkpoint file holds a u32 version, the i64 commit index and the i64 last index, in little endian.
    private const int CheckpointBytes = 20;
    private const int CheckpointVersion = 1;
    private const int CommitIndexOffset = 4;
    private const int LastIndexOffset = 12;

    private readonly string _path = Path.Combine(directory, "overwriting");

    /// <summary>The first index that is being overwritten, or 0 if there is none.</summary>
    public long First { get; private set; }

    /// <summary>
    /// Repairs the Raft log if the monitor stopped while it was overwriting entries with those of a newer leader. The
    /// log may then be a mix of both, so it is cut off where the overwrite began. Nothing committed is lost: the leader
    /// had rejected the old entries, and the new ones were not acknowledged yet. Call this before the log is opened.
    /// </summary>
    /// <exception cref="IOException">The checkpoint has a format that this release does not support.</exception>
    public static void TruncateIfInterrupted(string directory)
    {
        WalOverwriteMarker marker = new(directory);
        long firstOverwritten = marker.ReadFirstFromDisk();
        if (firstOverwritten == 0)
        {
            return; // No overwrite was in progress.
        }

        TruncateLogBefore(directory, firstOverwritten);
        marker.Clear();
    }

    /// <summary>
    /// Makes the log end just before an entry, unless that entry is committed. The Raft library takes the log's end
    /// from its checkpoint file, so it is enough to lower the last index there.
    /// </summary>
    private static void TruncateLogBefore(string directory, long firstOverwritten)
    {
        string checkpointPath = Path.Combine(directory, "checkpoint");
        byte[] checkpoint = ReadCheckpoint(checkpointPath, firstOverwritten);
        long commitIndex = BinaryPrimitives.ReadInt64LittleEndian(checkpoint.AsSpan(CommitIndexOffset));
        long lastIndex = BinaryPrimitives.ReadInt64LittleEndian(checkpoint.AsSpan(LastIndexOffset));

        bool isInLog = firstOverwritten <= lastIndex;
        bool isCommitted = firstOverwritten <= commitIndex;
        if (isInLog && !isCommitted)
        {
            WriteDurably(checkpointPath, LastIndexOffset, firstOverwritten - 1);
        }
    }

    /// <summary>Reads the Raft library's checkpoint file, and requires that it has the supported format.</summary>
    /// <param name="firstOverwritten">The index at which the overwrite began, for the error message.</param>
    private static byte[] ReadCheckpoint(string checkpointPath, long firstOverwritten)
    {
        byte[] checkpoint = File.ReadAllBytes(checkpointPath);
        bool isSupported =
            checkpoint.Length == CheckpointBytes
            && BinaryPrimitives.ReadInt32LittleEndian(checkpoint) == CheckpointVersion;
        if (!isSupported)
        {
            throw new IOException(
                $"cannot recover from an interrupted overwrite of the log at entry {firstOverwritten}: "
                    + $"{checkpointPath} is corrupt or has an unsupported format version (expected {CheckpointVersion})"
            );
        }

        return checkpoint;
    }

    /// <summary>Durably sets the marker.</summary>
    public void Set(long first)
    {
        First = First == 0 ? first : Math.Min(First, first);
        WriteDurably(_path, offset: 0, First);

        // The first overwrite creates the marker file.
        DirectorySync.Sync(directory);
    }

    /// <summary>
    /// Durably clears the marker. Otherwise a restart would truncate entries that have since been acknowledged.
    /// </summary>
    public void Clear()
    {
        WriteDurably(_path, offset: 0, value: 0);
        First = 0;
    }

    /// <summary>Returns the index in the marker file, or 0 if the file is missing or has the wrong length.</summary>
    private long ReadFirstFromDisk()
    {
        if (!File.Exists(_path))
        {
            return 0;
        }

        byte[] content = File.ReadAllBytes(_path);
        return content.Length == sizeof(long) ? BinaryPrimitives.ReadInt64LittleEndian(content) : 0;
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
