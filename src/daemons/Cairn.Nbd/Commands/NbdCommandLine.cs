using System.CommandLine;
using System.Text.Json;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Linux;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Commands;

/// <summary>The command line of <c>cairn-nbd</c>.</summary>
internal static class NbdCommandLine
{
    /// <summary>The user that the package creates for the server.</summary>
    private const string DefaultUser = "cairn-nbd";

    private static readonly DaemonDescription Daemon = new("cairn-nbd", "Cairn.Nbd")
    {
        IsService = true,

        // The server normally stops sooner. If it does not, the caller should not have to wait forever.
        StopTimeout = TimeSpan.FromSeconds(18),
        GetErrorCode = CairnException.GetErrorCode,
        FormatError = FormatErrorAsJson,

        // A host without a key would otherwise repeat the instructions in its log ten times per second.
        FindPermanentCause = static e => e is ConfigException { Code: ErrorCode.CertificateInvalid } ? e : null,
    };

    private static readonly Argument<string[]> Volumes = new("volumes")
    {
        Description =
            "Volumes to export, as POOL/NAME or POOL/NAME:shared. Default: all volumes in all pools. "
            + "A client that writes through several processes or TCP connections must ask for POOL/NAME:guest=GUEST.",
        Arity = ArgumentArity.ZeroOrMore,
    };

    private static readonly Option<string> Id = new("--id")
    {
        Description =
            $"Authenticate with the certificate of client.ID. '{HostIdentity.Placeholder}' selects client.HOSTNAME.",
        DefaultValueFactory = static _ => "admin",
    };

    private static readonly Option<string[]> Sockets = new("--socket")
    {
        Description =
            "Listen on a Unix socket. Can be repeated. Default: /run/cairn.sock for root, "
            + "and $XDG_RUNTIME_DIR/cairn.sock or ~/.cairn.sock for other users.",
        HelpName = "PATH",
    };

    private static readonly Option<string[]> Addresses = new("--listen")
    {
        Description = "Listen on a TCP address, such as 10.0.0.1:10809. Clients must use TLS. Can be repeated.",
        HelpName = "ADDRESS:PORT",
    };

    private static readonly Option<bool> ReadOnly = new("--read-only")
    {
        Description = "Export all volumes read-only.",
    };

    private static readonly Option<bool> Shared = new("--shared")
    {
        Description =
            "Allow other hosts to write to the volumes concurrently, as required by cluster file systems. "
            + "All hosts must use this option.",
    };

    private static readonly Option<bool> Attach = new("--attach")
    {
        Description =
            "Allow volumes to be attached to this host as block devices with 'cairn volume attach'. "
            + "Requires root privileges.",
    };

    private static readonly Option<string> User = new("--user")
    {
        Description =
            "When started as root, switch to this user or user ID before serving clients. "
            + $"Default: {DefaultUser}, if that user exists.",
        HelpName = "USER",
    };

    private static readonly Option<bool> HelperService = new("--helper-service")
    {
        Description = "Manage block devices through the service cairn-nbd-helper, instead of a child process.",
    };

    private static readonly Option<bool> Tls = new("--tls") { Description = "Require TLS for local clients as well." };

    private static readonly Option<bool> AllowAllLocalUsers = new("--allow-all-local-users")
    {
        Description =
            "Accept plain TCP on loopback addresses. Every local user can then read and write all exported volumes.",
    };

    private static readonly Option<bool> Json = new("--json")
    {
        Description =
            "Print the listening addresses as JSON when the server is ready. Fatal errors are also printed as JSON.",
    };

    /// <summary>Defines the command line of cairn-nbd.</summary>
    /// <param name="driver">See <see cref="NbdOptions.Driver"/>.</param>
    public static RootCommand Build(INbdDriver? driver = null)
    {
        RootCommand root = new("Export Cairn volumes as block devices over the NBD protocol.")
        {
            Volumes,
            Daemon.Options.Conf,
            Id,
            Sockets,
            Addresses,
            Attach,
            User,
            HelperService,
            ReadOnly,
            Shared,
            Tls,
            AllowAllLocalUsers,
            Daemon.Options.Set,
            Daemon.Options.Metrics,
            Daemon.Options.StateDirectory,
            Json,
        };
        Daemon.RunsDaemon(root, host => RunAsync(host, driver));
        root.HelpName = Daemon.Program;
        return root;
    }

    public static string FormatReady(IEnumerable<string> addresses) =>
        $"{{\"listening\":[{string.Join(',', addresses.Select(Quote))}]}}";

    private static Task RunAsync(DaemonHost host, INbdDriver? driver)
    {
        // This comes first, because it may execute the program again, which must not look like a crash.
        if (host.Arguments.GetValue(Attach))
        {
            ReclaimDeadlockGuard.MarkAsIoFlusher(host.Logger);
        }

        // .NET looks for certificate stores in the home directory, and fails if it cannot read that of root.
        SystemUser? user = SelectUser(host.Arguments);
        if (user is not null)
        {
            Environment.SetEnvironmentVariable("HOME", "/nonexistent");
        }

        string? id = host.Arguments.GetValue(Id);
        if (id == HostIdentity.Placeholder)
        {
            id = SelectHostIdentity(host.Arguments);
        }

        CairnConfig config = host.LoadConfig($"client.{id}", NbdOptions.ForcedOptions);
        NbdOptions options = CreateOptions(host.Arguments, config, driver) with { User = user };
        return ServeCommand.RunAsync(host, options);
    }

    /// <returns>The user to which the server drops its privileges, or null if it keeps its user.</returns>
    private static SystemUser? SelectUser(ParseResult parsed)
    {
        string? name = parsed.GetValue(User);
        if (name is not null)
        {
            SystemUser named = HelperCommandLine.RequireUser(name);
            return named.Id == Libc.geteuid() ? null : named;
        }

        return Environment.IsPrivilegedProcess ? SystemUser.Find(DefaultUser) : null;
    }

    /// <summary>Converts the parsed command line into the server's options.</summary>
    private static NbdOptions CreateOptions(ParseResult parsed, CairnConfig config, INbdDriver? driver)
    {
        Action<IEnumerable<string>>? onReady = null;
        if (parsed.GetValue(Json))
        {
            onReady = listening => parsed.InvocationConfiguration.Output.WriteLine(FormatReady(listening));
        }

        string[] volumes = parsed.GetValue(Volumes) ?? [];
        string[] sockets = parsed.GetValue(Sockets) ?? [];
        string[] addresses = parsed.GetValue(Addresses) ?? [];
        return new NbdOptions
        {
            Config = config,
            ConfigArguments = Daemon.Options.FormatConfigArguments(parsed),
            HasHelperService = parsed.GetValue(HelperService),
            StateDirectory = parsed.GetValue(Daemon.Options.StateDirectory),
            Volumes = [.. volumes.Select(ParseVolume)],
            Sockets = [.. sockets.Select(KernelPath.ResolveParents)],
            Addresses = [.. addresses.Select(HostPort.Parse)],
            AllowsAttach = parsed.GetValue(Attach),
            Driver = driver ?? new KernelNbdDriver(),
            IsReadOnly = parsed.GetValue(ReadOnly),
            IsShared = parsed.GetValue(Shared),
            Tls = new TlsPolicy(parsed.GetValue(Tls), parsed.GetValue(AllowAllLocalUsers)),
            OnReady = onReady,
        };
    }

    /// <returns>Null without <c>--json</c>.</returns>
    private static string? FormatErrorAsJson(ParseResult parsed, ErrorCode code, string message) =>
        parsed.GetValue(Json) ? $"{{\"code\":{Quote(code.GetName())},\"message\":{Quote(message)}}}" : null;

    private static string Quote(string text) => $"\"{JsonEncodedText.Encode(text)}\"";

    private static string SelectHostIdentity(ParseResult parsed) =>
        HostIdentity.Select(Environment.MachineName, id => HasKey(parsed, id));

    private static bool HasKey(ParseResult parsed, string id)
    {
        string directory = Daemon.Options.LoadConfig(parsed, $"client.{id}").TlsDirectory;
        return File.Exists(Path.Combine(directory, $"client.{id}.key"));
    }

    private static ExportName ParseVolume(string text)
    {
        ExportName? name = ExportName.Parse(text);
        if (name is null || name.Value.IsIncoming || name.Value.Serial is not null)
        {
            throw new FormatException($"invalid volume name '{text}': expected POOL/NAME or POOL/NAME:shared");
        }

        return name.Value;
    }
}
