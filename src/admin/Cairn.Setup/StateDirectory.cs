using System.Collections.Immutable;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Linux;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Security;

namespace Cairn.Setup;

/// <summary>The directory with a host's lock and intents. Each change of a file is atomic and durable.</summary>
internal sealed class StateDirectory(string path, TimeProvider time)
{
    /// <summary>The mode 0755, because the daemons must be able to read what root creates.</summary>
    public const UnixFileMode PublicMode = (UnixFileMode)0b111_101_101;

    /// <summary>The errno EWOULDBLOCK.</summary>
    private const int WouldBlock = 11;

    private static readonly TimeSpan LockPollInterval = TimeSpan.FromMilliseconds(100);

    private string ClusterIntentPath => Path.Combine(path, ".new-cluster");

    private string JoinPath => Path.Combine(path, ".join.json");

    /// <summary>Creates a directory and its parents, with a mode that does not depend on the umask.</summary>
    public static void CreatePublicDirectory(string directory)
    {
        if (Directory.Exists(directory))
        {
            return;
        }

        CreatePublicDirectory(Path.GetDirectoryName(Path.TrimEndingDirectorySeparator(directory))!);
        Directory.CreateDirectory(directory);
        File.SetUnixFileMode(directory, PublicMode);
        DirectorySync.SyncParent(Path.TrimEndingDirectorySeparator(directory));
    }

    public static ConfigText? ReadConfig(string file) => File.Exists(file) ? new(File.ReadAllText(file)) : null;

    public static ImmutableArray<string>? ListFiles(string directory)
    {
        if (!Directory.Exists(directory))
        {
            return null;
        }

        return [.. new DirectoryInfo(directory).EnumerateFiles().Select(static file => file.Name)];
    }

    /// <summary>Lists the data directories of monitors in a directory.</summary>
    public static ImmutableArray<MonitorData> ListMonitors(string parent)
    {
        const string Prefix = "mon.";
        if (!Directory.Exists(parent))
        {
            return [];
        }

        IEnumerable<DirectoryInfo> directories = new DirectoryInfo(parent).EnumerateDirectories($"{Prefix}*");
        return
        [
            .. directories.Select(static d => new MonitorData(
                d.Name[Prefix.Length..],
                d.FullName,
                ReadGuid($"{d.FullName}/fsid")
            )),
        ];
    }

    public async Task<IDisposable> LockAsync(CancellationToken cancellationToken)
    {
        CreatePublicDirectory(path);

        // Opening a file without sharing locks it. Other users must not be able to hold the lock.
        FileStreamOptions options = new()
        {
            Mode = FileMode.OpenOrCreate,
            Access = FileAccess.Write,
            Share = FileShare.None,
            UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
        };
        while (true)
        {
            try
            {
                return new FileStream(Path.Combine(path, ".lock"), options);
            }
            catch (IOException e) when (e.HResult == WouldBlock)
            {
                await Task.Delay(LockPollInterval, time, cancellationToken);
            }
        }
    }

    public ImmutableArray<OsdIntent> ReadIntents()
    {
        IEnumerable<string> files = Directory.EnumerateFiles(path, ".new-osd-*.json").Order(StringComparer.Ordinal);
        return [.. files.Select(static file => Read(file, SetupJsonContext.Default.OsdIntent))];
    }

    public void SaveIntent(OsdIntent intent) =>
        Write(GetIntentPath(intent.Uuid), JsonSerializer.Serialize(intent, SetupJsonContext.Default.OsdIntent));

    public void DeleteIntent(Guid uuid) => Delete(GetIntentPath(uuid));

    public Guid? ReadClusterIntent() => ReadGuid(ClusterIntentPath);

    public void SaveClusterIntent(Guid fsid) => Write(ClusterIntentPath, $"{fsid}");

    public void DeleteClusterIntent() => Delete(ClusterIntentPath);

    public JoinRecord? ReadJoin() => File.Exists(JoinPath) ? Read(JoinPath, SetupJsonContext.Default.JoinRecord) : null;

    public void SaveJoin(JoinRecord join) =>
        Write(JoinPath, JsonSerializer.Serialize(join, SetupJsonContext.Default.JoinRecord));

    private static Guid? ReadGuid(string file) =>
        File.Exists(file) && Guid.TryParse(File.ReadAllText(file), out Guid value) ? value : null;

    private static T Read<T>(string file, JsonTypeInfo<T> type)
    {
        try
        {
            return JsonSerializer.Deserialize(File.ReadAllText(file), type) ?? throw new JsonException("it is null");
        }
        catch (JsonException e)
        {
            throw new AdminException(ErrorCode.FileCorrupt, $"{file} is corrupt: {e.Message}; delete it", e);
        }
    }

    private static void Write(string file, string text) => PemFile.Replace(file, text + "\n", isSecret: false);

    private static void Delete(string file)
    {
        File.Delete(file);
        DirectorySync.SyncParent(file);
    }

    private string GetIntentPath(Guid uuid) => Path.Combine(path, $".new-osd-{uuid}.json");
}
