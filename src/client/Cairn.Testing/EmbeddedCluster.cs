using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using Cairn.Client;

namespace Cairn.Testing;

/// <summary>
/// A private cluster of real daemons for tests, in a temporary directory and on a loopback address of its own. Any
/// number can run at the same time. It is removed when it is disposed or when this process ends, even by a crash.
/// </summary>
public sealed class EmbeddedCluster : IAsyncDisposable, IDisposable
{
    private const string Entity = "client.admin";

    /// <summary>
    /// The supervisor's standard input is closed when this process ends. Its arguments are those of <c>dev up</c>.
    /// </summary>
    private const string Supervisor = """
        trap : PIPE; directory=$1; shift
        # NuGet makes the file executable only for the user who has restored the package.
        (cd "$directory" && [ ! -x cairn ] && cp cairn copy && chmod 700 copy && mv copy cairn) 2>&1
        cairn dev up --no-web --dir "$directory/cluster" "$@" </dev/null 2>&1; echo "exit status $?"
        cat >/dev/null
        cairn dev kill all --dir "$directory/cluster" >/dev/null 2>&1; rm -rf "$directory"
        """;

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-test-").FullName;
    private readonly Lazy<CairnClient> _client;
    private Process? _supervisor;

    private EmbeddedCluster() => _client = new(() => new CairnClient(ClientOptions));

    /// <summary>
    /// The path of the cluster's configuration file. The daemons' logs are in the directory <c>log</c> next to it.
    /// </summary>
    public string ConfigFile => Path.Combine(_directory, "cluster", "cairn.conf");

    /// <summary>The options for another client, with full access.</summary>
    public CairnClientOptions ClientOptions => CairnClientOptions.FromFile(ConfigFile, Entity);

    /// <summary>A client with full access. It is disposed with the cluster.</summary>
    public CairnClient Client => _client.Value;

    /// <summary>Starts a cluster, and creates its pools.</summary>
    /// <param name="options">The cluster's size, or null for one monitor, one OSD and the pool "data".</param>
    /// <param name="cancellationToken">Cancels the start, and removes the cluster.</param>
    /// <returns>The cluster, which is ready for use.</returns>
    /// <exception cref="CairnException">
    /// The cluster did not start, for example because an option is invalid.
    /// </exception>
    /// <exception cref="PlatformNotSupportedException">The package has no executable for this system.</exception>
    public static async Task<EmbeddedCluster> StartAsync(
        EmbeddedClusterOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new();
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(options.Osds);
        string executable = options.Executable is { } given ? Path.GetFullPath(given) : FindExecutable();
        EmbeddedCluster cluster = new();
        try
        {
            await cluster.LaunchAsync(executable, options, cancellationToken).ConfigureAwait(false);
            foreach (string pool in options.Pools)
            {
                await cluster
                    .Client.CreatePoolAsync(pool, pgNum: 8, cancellationToken: cancellationToken)
                    .ConfigureAwait(false);
            }

            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Returns the configuration keys that make <c>AddCairnClient</c> connect to this cluster.</summary>
    /// <param name="section">The name of the configuration section.</param>
    /// <returns>The keys and their values.</returns>
    public IReadOnlyDictionary<string, string?> GetConfiguration(string section = "Cairn") =>
        new Dictionary<string, string?> { [$"{section}:Entity"] = Entity, [$"{section}:ConfigFile"] = ConfigFile };

    /// <summary>
    /// Runs the <c>cairn</c> command on this cluster, for example with <c>["dev", "kill", "osd.1"]</c>.
    /// </summary>
    /// <param name="arguments">The command line.</param>
    /// <param name="cancellationToken">Kills the command.</param>
    /// <returns>The standard output.</returns>
    /// <exception cref="CairnException">
    /// The command failed. <see cref="CairnException.Code"/> is the one that it printed.
    /// </exception>
    public async Task<string> RunAsync(IEnumerable<string> arguments, CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_supervisor is null, this);
        using Process process = Start(Path.Combine(_directory, "cairn"), arguments);
        using CancellationTokenRegistration kill = cancellationToken.Register(process.Kill);
        process.StandardInput.Close();
        string[] output = await Task.WhenAll(
                process.StandardOutput.ReadToEndAsync(cancellationToken),
                process.StandardError.ReadToEndAsync(cancellationToken)
            )
            .ConfigureAwait(false);
        await process.WaitForExitAsync(cancellationToken).ConfigureAwait(false);
        return process.ExitCode == 0 ? output[0] : throw new CommandFailedException((output[1] + output[0]).Trim());
    }

    /// <summary>Stops the daemons and removes all data.</summary>
    /// <returns>A task that completes when nothing is left.</returns>
    public async ValueTask DisposeAsync()
    {
        using Process? supervisor = Interlocked.Exchange(ref _supervisor, null);
        await (_client.IsValueCreated ? Client.DisposeAsync() : default).ConfigureAwait(false);
        if (supervisor is not null)
        {
            supervisor.StandardInput.Close();
            await supervisor.StandardError.ReadToEndAsync().ConfigureAwait(false);
        }
    }

    /// <inheritdoc cref="DisposeAsync" path="/summary"/>
    public void Dispose() => DisposeAsync().AsTask().WaitForResult();

    private static string FindExecutable()
    {
        string runtime = $"linux-{RuntimeInformation.ProcessArchitecture.ToString().ToLowerInvariant()}";
        string[] paths =
        [
            Path.Combine(AppContext.BaseDirectory, $"runtimes/{runtime}/native/cairn"),
            Path.Combine(AppContext.BaseDirectory, "cairn"),
        ];
        return (OperatingSystem.IsLinux() ? Array.Find(paths, File.Exists) : null)
            ?? throw new PlatformNotSupportedException(
                $"cannot find {paths[0]}; on Linux, set {nameof(EmbeddedClusterOptions)}.{nameof(EmbeddedClusterOptions.Executable)}"
            );
    }

    private async Task LaunchAsync(
        string executable,
        EmbeddedClusterOptions options,
        CancellationToken cancellationToken
    )
    {
        foreach (string name in (string[])["cairn", "cairn-mon", "cairn-osd"])
        {
            File.CreateSymbolicLink(Path.Combine(_directory, name), name == "cairn" ? executable : "cairn");
        }

        Dictionary<string, string> settings = new(options.Settings);
        settings.TryAdd("osd_pool_default_size", $"{Math.Min(3, options.Osds)}");
        // The supervisor leaves the process tree and the session, both of which test runners kill.
        _supervisor = Start(
            "setsid",
            [
                "--fork",
                "/bin/sh",
                "-c",
                Supervisor,
                "sh",
                _directory,
                $"--mons={options.Monitors}",
                $"--osds={options.Osds}",
                .. settings.Select(static s => $"--set={s.Key}={s.Value}"),
            ]
        );
        List<string> lines = [];
        while (
            await _supervisor.StandardOutput.ReadLineAsync(cancellationToken).ConfigureAwait(false)
                is var line
                    and not "exit status 0"
        )
        {
            lines.Add(
                line?.StartsWith("exit status", StringComparison.Ordinal) == false
                    ? line
                    : throw new CairnException(
                        CairnStatus.Misconfigured,
                        $"cannot start the cluster: {string.Join('\n', lines)}"
                    )
            );
        }
    }

    private Process Start(string program, IEnumerable<string> arguments) =>
        Process.Start(
            new ProcessStartInfo(program, arguments)
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                Environment =
                {
                    ["PATH"] = $"{_directory}:{Environment.GetEnvironmentVariable("PATH")}",
                    // The cluster must not become the user's default.
                    ["XDG_STATE_HOME"] = Path.Combine(_directory, "state"),
                    ["CAIRN_CONF"] = ConfigFile,
                    ["CAIRN_ID"] = "admin",
                },
            }
        )!;

    private sealed class CommandFailedException(string message)
        : CairnException(
            CairnStatus.InvalidArgument,
            Regex.Match(message, @"\[([A-Z_]+)\]").Groups[1].Value,
            message,
            null
        );
}
