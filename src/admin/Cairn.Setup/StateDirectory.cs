using System.Collections.Immutable;
using System.Runtime.InteropServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Linux;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Security;

namespace Cairn.Setup;

/// <summary>The directory with a host's lock and intents. Each change of a file is atomic and durable.</summary>
internal sealed class StateDirectory(string path, SetupOptions options)
{
    /// <summary>The mode 0755, because the daemons must be able to read what root creates.</summary>
    public const UnixFileMode PublicMode = (UnixFileMode)0b111_101_101;

    /// <summary>The errno EWOULDBLOCK.</summary>
    private const int WouldBlock = 11;

    /// <summary>The ioctl FIONCLEX, which keeps a file open in the programs that this process starts.</summary>
    private const nuint KeepOpenOnExec = 0x5450;

    private const UnixFileMode LockMode = UnixFileMode.UserRead | UnixFileMode.UserWrite;
    private const int MaxGuidFileBytes = 128;
    private const string IntentPrefix = ".new-osd-";

    private static readonly TimeSpan LockPollInterval = TimeSpan.FromMilliseconds(100);

    private string ClusterIntentPath => Path.Combine(path, ".new-cluster");

    private string LockPath => Path.Combine(path, ".lock");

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

        // The search pattern "mon.*" would also match the directory "mon", which a Kubernetes node with a monitor has.
        IEnumerable<DirectoryInfo> directories = new DirectoryInfo(parent)
            .EnumerateDirectories()
            .Where(static d => d.Name.StartsWith(Prefix, StringComparison.Ordinal));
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

        // Other users must not be able to hold the lock. Earlier versions have left a file that everyone can read.
        if (File.Exists(LockPath))
        {
            File.SetUnixFileMode(LockPath, LockMode);
        }

        FileStream? file = TryLock();
        if (file is null)
        {
            options.Notify($"waiting for another command, which has locked {LockPath}");
        }

        while (file is null)
        {
            await Task.Delay(LockPollInterval, options.Time, cancellationToken);
            file = TryLock();
        }

        // If this process is killed, a program that it has started still changes the host, and so must keep the lock.
        if (Libc.ioctl(file.SafeFileHandle, KeepOpenOnExec, argument: 0) != 0)
        {
            string error = Marshal.GetLastPInvokeErrorMessage();
            await file.DisposeAsync();
            throw new IOException($"cannot lock {LockPath}: {error}");
        }

        return file;
    }

    public ImmutableArray<OsdIntent> ReadIntents() =>
        [.. ListIntentFiles().Select(static file => Read(file, SetupJsonContext.Default.OsdIntent))];

    /// <summary>Lists the UUIDs of the intents without reading the files, so that a corrupt one does no harm.</summary>
    public IEnumerable<Guid> ListIntentUuids()
    {
        foreach (string file in ListIntentFiles())
        {
            if (Guid.TryParse(Path.GetFileNameWithoutExtension(file)[IntentPrefix.Length..], out Guid uuid))
            {
                yield return uuid;
            }
        }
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

    /// <summary>A compromised monitor could have replaced its file with a FIFO, or with a link to a device.</summary>
    private static Guid? ReadGuid(string file) =>
        Guid.TryParse(UntrustedFile.TryReadText(file, MaxGuidFileBytes), out Guid value) ? value : null;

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

    private FileStream? TryLock()
    {
        // Opening a file without sharing locks it.
        FileStreamOptions exclusive = new()
        {
            Mode = FileMode.OpenOrCreate,
            Access = FileAccess.Read,
            Share = FileShare.None,
            UnixCreateMode = LockMode,
        };
        try
        {
            return new FileStream(LockPath, exclusive);
        }
        catch (IOException e) when (e.HResult == WouldBlock)
        {
            return null;
        }
    }

    private IEnumerable<string> ListIntentFiles() =>
        Directory.Exists(path) ? Directory.GetFiles(path, $"{IntentPrefix}*.json").Order(StringComparer.Ordinal) : [];

    private string GetIntentPath(Guid uuid) => Path.Combine(path, $"{IntentPrefix}{uuid}.json");
}
