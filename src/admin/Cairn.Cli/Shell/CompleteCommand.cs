using System.CommandLine.Completions;
using Cairn.Admin.Auth;
using Cairn.Admin.Config;
using Cairn.Admin.Hosts;
using Cairn.Admin.Monitors;
using Cairn.Admin.Osds;
using Cairn.Admin.Pools;
using Cairn.Admin.Status;
using Cairn.Admin.Volumes;

namespace Cairn.Cli.Shell;

/// <summary>`cairn complete`: called by the shell completion scripts when the user presses Tab.</summary>
internal static class CompleteCommand
{
    public static Command Create()
    {
        Command complete = Define(
            "complete",
            "List the possible completions of a command line.",
            Text("line", "Command line up to the cursor."),
            Duration("--timeout", "Time to wait for the cluster. Default: 2s.", "2s"),
            CompleteAsync
        );
        complete.Hidden = true;
        return complete;
    }

    /// <summary>
    /// Lists matching commands and values. Options are listed only after the user has started typing one.
    /// </summary>
    internal static IEnumerable<string> GetCompletions(RootCommand root, string line)
    {
        if (!TrySplit(line, out string before, out string word))
        {
            return [];
        }

        // A bare "--" would be parsed as the end of the options.
        string typed = before + (word == "--" ? "-" : word);
        IEnumerable<CompletionItem> completions = root.Parse(typed).GetCompletions(typed.Length);
        IEnumerable<string> labels = completions.Select(static completion => completion.Label).Distinct();
        return labels.Where(label => IsCompletionOf(label, word));
    }

    /// <summary>
    /// Lists the shell completions for the word that is being typed at the end of a command line, such as pool names.
    /// There are none if the cluster does not respond promptly.
    /// </summary>
    internal static async Task<IEnumerable<string>> GetNamesAsync(
        RootCommand root,
        string line,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        if (!TrySplit(line, out string precedingArguments, out string partialWord))
        {
            return [];
        }

        bool isTypingOption = partialWord.StartsWith('-');
        if (isTypingOption)
        {
            return [];
        }

        ParseResult parsed = root.Parse(precedingArguments);
        string? parameterName = FindParameterAtCursor(parsed)?.Name.TrimStart('-');

        // The lookup ends at the timeout or when the user interrupts it, whichever comes first.
        using CancellationTokenSource deadline = new(timeout, TimeProvider.System);
        using CancellationTokenRegistration interrupt = cancellationToken.Register(deadline.Cancel);

        // The user is in the middle of typing, so notices and failures are not printed.
        parsed.InvocationConfiguration.Error = TextWriter.Null;
        try
        {
            await using Invocation cli = new(parsed, deadline.Token);
            IEnumerable<string> names = await ListNamesAsync(cli, parameterName, partialWord);
            return names.Where(name => name.StartsWith(partialWord, StringComparison.Ordinal));
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or InvalidOperationException)
        {
            return [];
        }
    }

    private static async Task CompleteAsync(Invocation cli, string line, TimeSpan timeout)
    {
        List<string> completions = [.. GetCompletions(CommandLine.Root, line)];
        IEnumerable<string> names = await GetNamesAsync(CommandLine.Root, line, timeout, cli.Token);
        completions.AddRange(names);

        await cli.Show<IReadOnlyList<string>>(completions, static words => words);
    }

    private static bool IsCompletionOf(string label, string word)
    {
        if (!label.StartsWith(word, StringComparison.Ordinal))
        {
            return false;
        }

        bool isOption = label[0] is '-' or '/';
        bool isTypingOption = word.StartsWith('-');
        return isOption == isTypingOption;
    }

    /// <summary>
    /// Returns the option or argument that the next word would be a value of, or null if there is none.
    /// </summary>
    private static Symbol? FindParameterAtCursor(ParseResult parsed)
    {
        Command command = parsed.CommandResult.Command;
        string previousWord = parsed.Tokens.Count > 0 ? parsed.Tokens[^1].Value : "";
        foreach (Option option in command.Options)
        {
            bool requiresValue = option.Arity.MinimumNumberOfValues > 0;
            bool precedesCursor = option.Name == previousWord || option.Aliases.Contains(previousWord);
            if (requiresValue && precedesCursor)
            {
                return option;
            }
        }

        // No option is waiting for a value, so the word belongs to the first argument that can take another one.
        foreach (Argument argument in command.Arguments)
        {
            int valueCount = parsed.GetResult(argument)?.Tokens.Count ?? 0;
            if (valueCount < argument.Arity.MaximumNumberOfValues)
            {
                return argument;
            }
        }

        return null;
    }

    /// <summary>Lists the possible values of a parameter. The parameter's name determines what they are.</summary>
    private static async Task<IEnumerable<string>> ListNamesAsync(
        Invocation cli,
        string? parameterName,
        string partialWord
    )
    {
        switch (parameterName)
        {
            case "pool":
                IReadOnlyList<PoolInfo> pools = await cli.Admin.Pools.ListAsync(cli.Token);
                return pools.Select(static pool => pool.Name);

            case "volume"
            or "snapshot":
                string? typedPool = FindTypedPool(partialWord);
                IReadOnlyList<VolumeReport> volumes = await cli.Admin.Volumes.ListAsync(typedPool, cli.Token);
                return volumes.Select(static report => $"{report.Volume}");

            case "host":
                IReadOnlyList<HostInfo> hosts = await cli.Admin.Hosts.ListAsync(cli.Token);
                return hosts.Select(static host => host.Host);

            case "osd"
            or "item"
            or "bucket":
                IReadOnlyList<OsdTreeRow> tree = await cli.Admin.Osds.GetTreeAsync(cli.Token);
                return tree.Select(static row => row.Name);

            case "mon":
                QuorumStatus quorum = await cli.Admin.Monitors.GetQuorumAsync(cli.Token);
                return quorum.Monitors.Select(static monitor => monitor.Name);

            case "entity"
            or "client":
                IReadOnlyList<ClientInfo> clients = await cli.Admin.Auth.ListClientsAsync(cli.Token);
                return clients.Select(static client => client.Entity);

            case "code":
                ClusterHealth health = await cli.Admin.Cluster.GetHealthAsync(detail: false, cli.Token);
                return health.Checks.Select(static check => check.Code);

            case "option":
                return ConfigAdmin.Describe().Select(static option => option.Name);

            case "setting":
                return PoolAdmin.SettingNames;

            case "flag":
                return OsdManager.FlagNames;

            default:
                return [];
        }
    }

    /// <summary>Returns the pool once the user has typed "POOL/". Until then, null stands for all pools.</summary>
    private static string? FindTypedPool(string partialWord)
    {
        string[] pathParts = partialWord.Split('/');
        return pathParts.Length == 2 ? pathParts[0] : null;
    }

    /// <summary>Splits a command line into the word at the cursor and the arguments before it.</summary>
    /// <returns>False if the cursor is still in the program's name.</returns>
    private static bool TrySplit(string line, out string before, out string word)
    {
        int argumentsStart = line.IndexOf(' ') + 1;
        int wordStart = line.LastIndexOf(' ') + 1;
        before = line[argumentsStart..wordStart];
        word = line[wordStart..];
        return argumentsStart > 0;
    }
}
