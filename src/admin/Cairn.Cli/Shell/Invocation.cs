using System.CommandLine.Parsing;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization.Metadata;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Dev;
using Cairn.Linux;

namespace Cairn.Cli.Shell;

/// <summary>A single run of a command: its arguments, its cluster and its output streams.</summary>
internal sealed class Invocation(ParseResult parsed, CancellationToken cancellationToken) : IAsyncDisposable
{
    // Object names may contain any character. They are not escaped, because the output is read by people and is not
    // embedded in web pages.
    private static readonly CliJsonContext Json = new(
        new JsonSerializerOptions(CliJsonContext.Default.Options)
        {
            Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        }
    );

    /// <summary>The changes of capabilities that are waiting to be printed with a JSON result.</summary>
    private readonly List<CapabilityChange> _unprintedChanges = [];

    private CairnAdmin? _admin;
    private CairnAdmin? _userAdmin;

    public static JsonSerializerOptions IndentedJson { get; } = new(Json.Options) { WriteIndented = true };

    public ParseResult Parsed => parsed;

    /// <summary>Canceled when the user interrupts the command.</summary>
    public CancellationToken Token => cancellationToken;

    public TextWriter Output { get; } = parsed.InvocationConfiguration.Output;

    public TextWriter Error { get; } = parsed.InvocationConfiguration.Error;

    public TimeProvider Time { get; } = TimeProvider.System;

    public bool IsJson { get; } = parsed.GetValue(GlobalOptions.Format) == OutputFormat.Json;

    /// <summary>Whether the command exits with a failure although it has printed a result.</summary>
    public bool HasFailed { get; set; }

    /// <summary>The exit status of a program that the command has run.</summary>
    public int ExitStatus { get; set; } = ExitCode.Success;

    /// <summary>The file given with --conf, if any.</summary>
    public string? ConfOption
    {
        get
        {
            string? path = parsed.GetValue(GlobalOptions.Conf);
            return path is null ? null : KernelPath.ResolveParents(path);
        }
    }

    public string ConfigFile =>
        ConfOption
        ?? ClusterDiscovery.EnvironmentConfigFile
        ?? DevClusterDiscovery.FindRunningConfigFile()
        ?? ClusterDiscovery.FindSystemConfigFile();

    /// <summary>The name to authenticate with, without the prefix "client.".</summary>
    public string ClientId => ChosenClientId ?? ClusterDiscovery.FindClientId(ConfigFile);

    /// <summary>The name that --id or the environment specifies, if any.</summary>
    public string? ChosenClientId
    {
        get
        {
            string? fromEnvironment = Environment.GetEnvironmentVariable("CAIRN_ID");
            return parsed.GetValue(GlobalOptions.Id)
                ?? (string.IsNullOrEmpty(fromEnvironment) ? null : fromEnvironment);
        }
    }

    /// <summary>The NAME=VALUE pairs given with --option.</summary>
    public string[] Settings => parsed.GetValue(GlobalOptions.Set) ?? [];

    /// <summary>The client given with --as, if any.</summary>
    public string? User => parsed.GetValue(GlobalOptions.As);

    /// <summary>
    /// The connection to the cluster, which acts for <see cref="User"/> if one was given. It is created on first use,
    /// so a command that does not use it needs no cluster.
    /// </summary>
    public CairnAdmin Admin
    {
        get
        {
            if (User is null)
            {
                return OwnAdmin;
            }

            _userAdmin ??= OwnAdmin.ActAs(User);
            return _userAdmin;
        }
    }

    /// <summary>The connection with this client's own identity.</summary>
    private CairnAdmin OwnAdmin
    {
        get
        {
            CairnAdmin? shared = (parsed.InvocationConfiguration as Configuration)?.Admin;
            if (shared is not null)
            {
                return shared;
            }

            _admin ??= CreateAdmin(Notify);
            return _admin;
        }
    }

    /// <summary>Creates a new connection with this client's own identity, which the caller disposes.</summary>
    public CairnAdmin CreateAdmin(Action<string>? notify)
    {
        CairnClientOptions options = new()
        {
            Entity = $"client.{ClientId}",
            ConfigFile = ConfigFile,
            Settings = GetConfigOverrides(),
        };
        return new CairnAdmin(options, notify, ReportCapabilityChange);
    }

    public static string ToJson<T>(T result)
    {
        var typeInfo = (JsonTypeInfo<T>)Json.GetTypeInfo(typeof(T))!;
        return JsonSerializer.Serialize(result, typeInfo);
    }

    /// <summary>Returns the name that an enum value has in JSON.</summary>
    public static string GetName<T>(T value)
        where T : struct, Enum => ToJson(value).Trim('"');

    /// <summary>Whether the command line has a value for the parameter.</summary>
    public bool IsSpecified(Parameter parameter)
    {
        SymbolResult? result = parsed.GetResult(parameter.Symbols[0]);
        return result is not null && result.Tokens.Count > 0;
    }

    /// <summary>Prints a notice on standard error.</summary>
    public void Notify(string message) => Error.WriteLine($"cairn: {message}");

    /// <summary>
    /// Prints a result as one line of JSON if that format was requested, and otherwise as lines of text.
    /// </summary>
    /// <returns>A completed task, for commands that do nothing else.</returns>
    public Task Show<T>(T result, Func<T, IEnumerable<string>> format)
    {
        IEnumerable<string> lines = IsJson ? [AddCapabilityChanges(ToJson(result))] : format(result);
        foreach (string line in lines)
        {
            Output.WriteLine(line);
        }

        return Task.CompletedTask;
    }

    /// <summary>Waits for a result, and prints it like <see cref="Show"/>.</summary>
    public async Task ShowAsync<T>(Task<T> pending, Func<T, IEnumerable<string>> format)
    {
        T result = await pending;
        await Show(result, format);
    }

    /// <summary>Prints the cluster's response to a change.</summary>
    public Task ShowAsync(Task<CommandOutcome> change) => ShowAsync(change, FormatOutcome);

    /// <summary>
    /// Prints the changes of capabilities that no JSON result has included, as notices. That concerns a command that
    /// has failed after the change, or whose result is a list.
    /// </summary>
    public void NotifyUnprintedChanges()
    {
        foreach (string line in _unprintedChanges.SelectMany(static change => change.FormatLines()))
        {
            Notify(line);
        }

        _unprintedChanges.Clear();
    }

    public async ValueTask DisposeAsync()
    {
        if (_userAdmin is not null)
        {
            await _userAdmin.DisposeAsync();
        }

        if (_admin is not null)
        {
            await _admin.DisposeAsync();
        }
    }

    private static IEnumerable<string> FormatOutcome(CommandOutcome outcome) =>
        [outcome.Message.Length > 0 ? outcome.Message : $"applied in epoch {outcome.Epoch}"];

    /// <summary>Prints a change of capabilities at once, unless it has to become part of a JSON result.</summary>
    private void ReportCapabilityChange(CapabilityChange change)
    {
        if (IsJson)
        {
            _unprintedChanges.Add(change);
            return;
        }

        foreach (string line in change.FormatLines())
        {
            Output.WriteLine(line);
        }
    }

    /// <summary>Moves the unprinted changes of capabilities into a result, if that is a JSON object.</summary>
    private string AddCapabilityChanges(string json)
    {
        if (_unprintedChanges.Count == 0 || !json.StartsWith('{'))
        {
            return json;
        }

        JsonNode result = JsonNode.Parse(json)!;
        result["capability_changes"] = JsonNode.Parse(ToJson<IReadOnlyList<CapabilityChange>>(_unprintedChanges));
        _unprintedChanges.Clear();
        return result.ToJsonString(Json.Options);
    }

    /// <summary>Parses the values of --option. If a name is given more than once, its last value wins.</summary>
    private Dictionary<string, string> GetConfigOverrides()
    {
        IEnumerable<KeyValuePair<string, string>> lastFirst = ParseSettings(Settings).Reverse();
        return lastFirst.DistinctBy(static setting => setting.Key).ToDictionary();
    }

    /// <summary>Lets commands share a connection.</summary>
    public sealed class Configuration(CairnAdmin? admin) : InvocationConfiguration
    {
        public CairnAdmin? Admin => admin;
    }
}
