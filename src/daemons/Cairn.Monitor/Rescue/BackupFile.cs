using System.Globalization;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State;
using Cairn.Monitor.State.History;
using Google.Protobuf;

namespace Cairn.Monitor.Rescue;

/// <summary>A backup of the monitors' state: a header line with the cluster and epoch, followed by a snapshot.</summary>
/// <remarks>
/// It omits past maps and the results of commands, which are useless once the cluster has moved on. So it is little larger than the map.
/// </remarks>
internal static class BackupFile
{
    private const string Kind = "cairn-monitors";
    private const string Version = "1";
    private const int LineLengthMax = 200;

    /// <param name="state">The state, which must have a map.</param>
    public static byte[] Encode(MonitorState state, DateTimeOffset taken)
    {
        OsdMap map = state.Map!;
        byte[] snapshot = SnapshotCodec.Encode(state with { History = MapHistory.StartingAt(map), Commands = CommandMemory.Empty });
        string line = string.Create(
            CultureInfo.InvariantCulture,
            $"{Kind} {Version} {Crc32C.Compute(snapshot):x8} cluster {map.Fsid} map {map.Epoch} taken {taken.UtcDateTime:u}\n");
        return [.. Encoding.ASCII.GetBytes(line), .. snapshot];
    }

    /// <param name="name">The file's name, for messages.</param>
    /// <exception cref="StartException">The file is not a backup, or is incomplete.</exception>
    public static MonitorState Decode(ReadOnlySpan<byte> file, string name)
    {
        int end = file[..Math.Min(file.Length, LineLengthMax)].IndexOf((byte)'\n');
        string[] words = end < 0 ? [] : Encoding.ASCII.GetString(file[..end]).Split(' ');
        if (words is not [Kind, var version, var crc, ..])
        {
            throw new StartException(ErrorCode.FileCorrupt, $"{name} is no backup of monitors: 'cairn mon backup FILE' makes one");
        }

        if (version != Version)
        {
            throw new StartException(
                ErrorCode.UpgradeRequired, $"{name} was written by a newer program (format {version}): install that one here");
        }

        ReadOnlySpan<byte> snapshot = file[(end + 1)..];
        if (crc != Crc32C.Compute(snapshot).ToString("x8", CultureInfo.InvariantCulture))
        {
            throw new StartException(ErrorCode.FileCorrupt, $"{name} is damaged or cut off: its checksum is wrong");
        }

        try
        {
            return SnapshotCodec.Decode(snapshot);
        }
        catch (Exception e) when (e is InvalidProtocolBufferException or MapFormatException)
        {
            throw new StartException(ErrorCode.FileCorrupt, $"{name} is no backup of monitors: {e.Message}");
        }
    }
}
