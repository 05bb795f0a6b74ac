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
    private const int PgsPerPool = 8;
    private const int MaxReplicas = 3;

    /// <summary>
    /// The shell script that supervises the cluster. It starts the daemons, prints the exit status of <c>dev up</c>,
    /// and waits for the end of its standard input, which is closed on disposal or when this process ends. It then
    /// kills the daemons and removes the directory. Its arguments are the directory, followed by those of
    /// <c>dev up</c>.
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
        string executable = options.Executable is null ? FindExecutable() : Path.GetFullPath(options.Executable);

        EmbeddedCluster cluster = new();
        try
        {
            await cluster.LaunchAsync(executable, options, cancellationToken).ConfigureAwait(false);
            foreach (string pool in options.Pools)
            {
                await cluster
                    .Client.CreatePoolAsync(pool, pgNum: PgsPerPool, cancellationToken: cancellationToken)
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

        Task<string> readOutput = process.StandardOutput.ReadToEndAsync(cancellationToken);
        Task<string> readErrors = process.StandardError.ReadToEndAsync(cancellationToken);
        await Task.WhenAll(readOutput, readErrors).ConfigureAwait(false);
        await process.WaitForExitAsync(cancellationToken).ConfigureAwait(false);

        string output = await readOutput.ConfigureAwait(false);
        string errors = await readErrors.ConfigureAwait(false);
        if (process.ExitCode != 0)
        {
            throw new CommandFailedException((errors + output).Trim());
        }

        return output;
    }

    /// <summary>Stops the daemons and removes all data.</summary>
    /// <returns>A task that completes when nothing is left.</returns>
    public async ValueTask DisposeAsync()
    {
        using Process? supervisor = Interlocked.Exchange(ref _supervisor, null);
        if (_client.IsValueCreated)
        {
            await Client.DisposeAsync().ConfigureAwait(false);
        }

        if (supervisor is not null)
        {
            // Closing its input makes the supervisor remove the cluster. It is not a child of this process, so the end
            // of its standard error is what shows that it has exited.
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
        string? found = OperatingSystem.IsLinux() ? Array.Find(paths, File.Exists) : null;
        if (found is null)
        {
            throw new PlatformNotSupportedException(
                $"cannot find {paths[0]}; on Linux, set "
                    + $"{nameof(EmbeddedClusterOptions)}.{nameof(EmbeddedClusterOptions.Executable)}"
            );
        }

        return found;
    }

    /// <summary>
    /// Starts the supervisor, a shell script that runs <c>cairn dev up</c>, and waits until the cluster has started.
    /// </summary>
    private async Task LaunchAsync(
        string executable,
        EmbeddedClusterOptions options,
        CancellationToken cancellationToken
    )
    {
        // One executable serves as the command and as both daemons.
        File.CreateSymbolicLink(Path.Combine(_directory, "cairn"), executable);
        File.CreateSymbolicLink(Path.Combine(_directory, "cairn-mon"), "cairn");
        File.CreateSymbolicLink(Path.Combine(_directory, "cairn-osd"), "cairn");

        // The shell passes the arguments after the script's text to it as $0, $1 and so on.
        string[] shellCommand = ["/bin/sh", "-c", Supervisor, "sh", _directory, .. GetDevUpArguments(options)];

        // The supervisor leaves the process tree and the session, both of which test runners kill.
        _supervisor = Start("setsid", ["--fork", .. shellCommand]);
        await WaitForDevUpAsync(_supervisor, cancellationToken).ConfigureAwait(false);
    }

    private static string[] GetDevUpArguments(EmbeddedClusterOptions options)
    {
        Dictionary<string, string> settings = new(options.Settings);
        settings.TryAdd("osd_pool_default_size", $"{Math.Min(MaxReplicas, options.Osds)}");
        return
        [
            $"--mons={options.Monitors}",
            $"--osds={options.Osds}",
            .. settings.Select(static setting => $"--set={setting.Key}={setting.Value}"),
        ];
    }

    /// <summary>Reads the supervisor's output up to the exit status of <c>dev up</c>, which must be 0.</summary>
    private static async Task WaitForDevUpAsync(Process supervisor, CancellationToken cancellationToken)
    {
        List<string> lines = [];
        while (true)
        {
            string? line = await supervisor.StandardOutput.ReadLineAsync(cancellationToken).ConfigureAwait(false);
            if (line == "exit status 0")
            {
                return;
            }

            if (line is null || line.StartsWith("exit status", StringComparison.Ordinal))
            {
                string output = string.Join('\n', lines);
                throw new CairnException(CairnStatus.Misconfigured, $"cannot start the cluster: {output}");
            }

            lines.Add(line);
        }
    }

    /// <summary>Starts a program with redirected streams, in an environment that refers to this cluster.</summary>
    private Process Start(string program, IEnumerable<string> arguments)
    {
        ProcessStartInfo startInfo = new(program, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        startInfo.Environment["PATH"] = $"{_directory}:{Environment.GetEnvironmentVariable("PATH")}";

        // A private state directory keeps the cluster from becoming the user's default.
        startInfo.Environment["XDG_STATE_HOME"] = Path.Combine(_directory, "state");
        startInfo.Environment["CAIRN_CONF"] = ConfigFile;
        startInfo.Environment["CAIRN_ID"] = "admin";

        return Process.Start(startInfo)!;
    }

    private sealed class CommandFailedException(string message)
        : CairnException(CairnStatus.InvalidArgument, FindErrorCode(message), message, inner: null)
    {
        /// <summary>Returns the code that the command printed in brackets, or an empty string.</summary>
        private static string FindErrorCode(string output) => Regex.Match(output, @"\[([A-Z_]+)\]").Groups[1].Value;
    }
}
