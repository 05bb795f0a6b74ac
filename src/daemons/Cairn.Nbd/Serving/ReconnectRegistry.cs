using System.Text;
using Cairn.Linux;
using Microsoft.Extensions.Logging;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Serving;

/// <summary>A client's role only ever advances in this order.</summary>
internal enum ClientRole
{
    /// <summary>It has never written.</summary>
    Reader,

    /// <summary>It may have written through a server that kept no record of it.</summary>
    Unknown,
    Writer,

    /// <summary>The lock was lost while it had the volume open, so its cached data may be stale.</summary>
    Displaced,
}

/// <summary>What a local process has opened under an export name.</summary>
/// <param name="Snapshot">The snapshot ID, or 0 for the live volume.</param>
/// <param name="Version">The version of the volume's record when it was opened.</param>
internal sealed record ExportBinding(
    ProcessIdentity Process,
    string Name,
    long Pool,
    string Id,
    long Snapshot,
    ulong Version
)
{
    /// <summary>The inode number of the client's socket, or 0 if it is unknown.</summary>
    public uint Socket { get; init; }

    /// <summary>Whether the client expects other writers.</summary>
    public bool IsShared { get; init; }

    /// <summary>Set by <see cref="ReconnectRegistry"/>.</summary>
    public ClientRole Role { get; set; }

    public bool IsSameClient(ExportBinding other) => Process == other.Process && Name == other.Name;
}

/// <summary>
/// Records the connections to one Unix socket in a file beside it. NBD has no session ID: a client reconnects by name,
/// which may refer to other content by then. With this record, it gets what it had open or an error, even from the next
/// server. Thread-safe.
/// </summary>
/// <remarks>The file is not synced, because the clients do not survive a crash of the host either.</remarks>
internal sealed class ReconnectRegistry
{
    private static readonly string BootId = File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim();

    private readonly Lock _lock = new();
    private readonly string _path;
    private readonly string _endpoint;
    private readonly ILogger _logger;
    private readonly List<ExportBinding> _connected = [];
    private readonly List<ExportBinding> _interrupted = [];
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private bool _isSaveFailing;

    /// <summary>Loads the connections of the previous server, all of which have been interrupted.</summary>
    /// <param name="endpointId">The endpoint under which the monitors know this server.</param>
    public ReconnectRegistry(string socketPath, string endpointId, ILogger logger)
    {
        _path = GetPath(socketPath);
        _endpoint = Uri.EscapeDataString(endpointId);
        _logger = logger;
        _interrupted.AddRange(ReadLines(_path).Select(Parse).OfType<ExportBinding>());
        Inherited = [.. _interrupted];
    }

    /// <summary>The connections of the previous server.</summary>
    public IReadOnlyList<ExportBinding> Inherited { get; }

    /// <summary>Completes at the next change.</summary>
    public Task Changed => Volatile.Read(ref _changed).Task;

    /// <summary>
    /// Returns the endpoint ID of the previous server, or null if none of its clients is still running.
    /// </summary>
    public static string? FindEndpointId(string socketPath) =>
        ReadLines(GetPath(socketPath))
            .Where(static line => Parse(line) is { Process.IsRunning: true })
            .Select(static line => Uri.UnescapeDataString(line.Split(' ')[^1]))
            .FirstOrDefault();

    /// <summary>
    /// Whether the client has reconnected and is still connected, or has not yet noticed that its connection was lost.
    /// </summary>
    public bool IsInUse(ExportBinding binding)
    {
        lock (_lock)
        {
            bool hasReconnected = _connected.Exists(b => b.IsSameClient(binding) && b.Id == binding.Id);
            if (hasReconnected)
            {
                return true;
            }

            if (!_interrupted.Contains(binding) || !binding.Process.IsRunning)
            {
                return false;
            }

            return binding.Socket == 0 || UnixSocketDiagnostics.IsOpen(binding.Socket);
        }
    }

    /// <summary>
    /// Returns what the process had open under this name when it lost its connection, or null if it is not
    /// reconnecting.
    /// </summary>
    public ExportBinding? FindInterrupted(ProcessIdentity process, string name)
    {
        lock (_lock)
        {
            return _interrupted.FindLast(b => b.Process == process && b.Name == name);
        }
    }

    /// <summary>Records a connection. Call this before the client learns that the export is open.</summary>
    public void Add(ExportBinding binding)
    {
        lock (_lock)
        {
            binding.Role = GetInheritedRole(binding);

            // The process may have other connections under this name, whose loss it has not noticed yet.
            _interrupted.RemoveAll(b => b.IsSameClient(binding) && !UnixSocketDiagnostics.IsOpen(b.Socket));
            _connected.Add(binding);
            NotifyAndSave();
        }
    }

    public void AdvanceRole(ExportBinding binding, ClientRole role)
    {
        lock (_lock)
        {
            if (role > binding.Role)
            {
                binding.Role = role;
                NotifyAndSave();
            }
        }
    }

    /// <summary>Returns the connected and the interrupted clients of a live volume.</summary>
    public ExportBinding[] FindClients((long Pool, string Id) volume)
    {
        lock (_lock)
        {
            return [.. _interrupted.Concat(_connected).Where(b => (b.Pool, b.Id) == volume && b.Snapshot == 0)];
        }
    }

    /// <param name="mayReconnect">Whether the server has ended the connection, so that the client may return.</param>
    public void Remove(ExportBinding binding, bool mayReconnect)
    {
        lock (_lock)
        {
            _connected.Remove(binding);
            _interrupted.AddRange(mayReconnect ? [binding] : []);
            NotifyAndSave();
        }
    }

    /// <summary>
    /// Returns the most advanced role that a new connection's client had on its earlier connections, or the
    /// connection's own role if there were none. The caller holds the lock.
    /// </summary>
    private ClientRole GetInheritedRole(ExportBinding binding)
    {
        // A client with several connections may have resumed one of them already.
        IEnumerable<ExportBinding> resumed = _connected.Where(other =>
            binding.Role == ClientRole.Unknown
            && other.Role > ClientRole.Unknown
            && (other.Id, other.Version) == (binding.Id, binding.Version)
        );
        IEnumerable<ExportBinding> earlier = _interrupted.Concat(resumed).Where(binding.IsSameClient);
        return earlier.Select(static other => other.Role).DefaultIfEmpty(binding.Role).Max();
    }

    /// <summary>The directory is the administrator's choice, and may be a symbolic link such as /var/run.</summary>
    private static string GetPath(string socketPath) =>
        Path.Join(Path.GetDirectoryName(Path.GetFullPath(socketPath)), ".", Path.GetFileName(socketPath) + ".clients");

    private static string[] ReadLines(string path)
    {
        using SafeFileHandle? file = UntrustedFile.TryOpenOwn(path);
        using StreamReader? reader = file is null ? null : new StreamReader(new FileStream(file, FileAccess.Read));
        return (reader?.ReadToEnd() ?? "").Split('\n');
    }

    private string Format(ExportBinding b) =>
        string.Join(
            ' ',
            BootId,
            b.Process.Id,
            b.Process.StartTime.Ticks,
            b.Socket,
            b.Pool,
            b.Id,
            b.Snapshot,
            b.Version,
            b.Role,
            b.IsShared,
            Uri.EscapeDataString(b.Name),
            _endpoint
        ) + '\n';

    /// <returns>Null if the line is from before a reboot, or is invalid.</returns>
    private static ExportBinding? Parse(string line) =>
        line.Split(' ') is [var boot, _, _, _, _, var id, _, _, _, var shared, var name, _] fields
        && boot == BootId
        && int.TryParse(fields[1], out int process)
        && long.TryParse(fields[2], out long ticks)
        && uint.TryParse(fields[3], out uint socket)
        && long.TryParse(fields[4], out long pool)
        && long.TryParse(fields[6], out long snapshot)
        && ulong.TryParse(fields[7], out ulong version)
        && Enum.TryParse(fields[8], out ClientRole role)
            ? new(new(process, new(ticks)), Uri.UnescapeDataString(name), pool, id, snapshot, version)
            {
                Socket = socket,
                Role = role,
                IsShared = shared == bool.TrueString,
            }
            : null;

    /// <summary>
    /// Completes <see cref="Changed"/>, forgets the interrupted clients that have exited, and saves the rest. Of
    /// consecutive failures to save, only the first is logged. The caller holds the lock.
    /// </summary>
    private void NotifyAndSave()
    {
        TaskCompletionSource nextChange = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource thisChange = Interlocked.Exchange(ref _changed, nextChange);
        thisChange.SetResult();

        // Each entry is a client whose connection broke, and which may reconnect for as long as its process runs.
        _interrupted.RemoveAll(static b => !b.Process.IsRunning);
        try
        {
            ReplaceFile();
            _isSaveFailing = false;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Service continues without the file, because the lock state in the monitors also reveals stale clients,
            // although less precisely.
            if (!_isSaveFailing)
            {
                _logger.CannotRecordClients(e.Message);
            }

            _isSaveFailing = true;
        }
    }

    /// <summary>Replaces the file atomically, or deletes it if there are no clients to record.</summary>
    private void ReplaceFile()
    {
        if (_connected.Count + _interrupted.Count == 0)
        {
            File.Delete(_path);
            return;
        }

        string temporaryPath = _path + ".new";
        File.Delete(temporaryPath);
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
        };
        using (FileStream file = new(temporaryPath, options))
        {
            IEnumerable<string> lines = _interrupted.Concat(_connected).Select(Format);
            file.Write(Encoding.ASCII.GetBytes(string.Concat(lines)));
        }

        File.Move(temporaryPath, _path, overwrite: true);
    }
}
