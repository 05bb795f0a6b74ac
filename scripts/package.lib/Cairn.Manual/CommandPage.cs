using System.CommandLine;

namespace Cairn.Manual;

/// <summary>
/// Generates the man page of an executable from its command-line definition, so that the page always matches what it
/// accepts.
/// </summary>
internal static class CommandPage
{
    public static string Generate(RootCommand root, string name, int section, string version, params string[] seeAlso)
    {
        RoffWriter page = new(name, section, version, (root.Description ?? "").TrimEnd('.'));
        Option[] globalOptions = [.. GetVisible(root.Options).Where(static o => o.Recursive)];
        Command[] commands = [.. GetRunnableCommands(root)];
        page.WriteHeading("Synopsis");
        if (root.Action is not null)
        {
            page.WriteParagraph($"{name} {FormatUsage(root)}".Trim());
        }

        if (commands.Length > 0)
        {
            page.WriteParagraph($"{name} COMMAND [OPTION]...");
        }

        Option[] own = [.. GetVisible(root.Options)];
        if (root.Arguments.Count + own.Length > 0)
        {
            page.WriteHeading("Options");
            WriteItems(page, root.Arguments, own);
        }

        if (commands.Length > 0)
        {
            page.WriteHeading("Commands");
        }

        foreach (Command command in commands)
        {
            page.WriteSubheading(
                $"{RoffWriter.Bold($"{name} {GetPath(command)}")} {RoffWriter.Italic(FormatUsage(command))}".TrimEnd()
            );
            page.WriteParagraph(command.Description ?? "");
            WriteItems(page, command.Arguments, GetVisible(command.Options).Except(globalOptions));
        }

        page.WriteHeading("Files");
        page.WriteItem(
            RoffWriter.Italic("/etc/cairn/cairn.conf"),
            "Configuration of the cluster and of this host's daemons. See cairn.conf(5)."
        );
        page.WriteItem(
            RoffWriter.Italic("/etc/cairn/tls"),
            "The cluster's CA certificate, and the certificates and keys of this host's daemons and clients."
        );
        page.WriteHeading("See also");
        page.WriteParagraph(string.Join(", ", seeAlso.Append("/usr/share/doc/cairn/README.md")));
        return page.ToString();
    }

    /// <summary>Returns all commands that can be run, omitting pure groups.</summary>
    internal static IEnumerable<Command> GetRunnableCommands(Command group)
    {
        foreach (Command command in group.Subcommands.Where(static c => !c.Hidden))
        {
            if (command.Action is not null)
            {
                yield return command;
            }

            foreach (Command descendant in GetRunnableCommands(command))
            {
                yield return descendant;
            }
        }
    }

    internal static string GetPath(Command command) =>
        string.Join(' ', GetSelfAndAncestors(command).Reverse().Select(static c => c.Name));

    private static IEnumerable<Command> GetSelfAndAncestors(Command command)
    {
        for (Command? at = command; at is not (null or RootCommand); at = at.Parents.OfType<Command>().FirstOrDefault())
        {
            yield return at;
        }
    }

    private static string FormatUsage(Command command)
    {
        IEnumerable<string> options = GetVisible(command.Options)
            .Where(static o => o.Required)
            .Select(static o => $"{o.Name} {FormatValue(o)}");
        IEnumerable<string> arguments = command.Arguments.Where(static a => !a.Hidden).Select(FormatArgument);
        return string.Join(' ', options.Concat(arguments));
    }

    private static string FormatArgument(Argument argument)
    {
        bool isOptional = argument.Arity.MinimumNumberOfValues == 0;
        bool isSingle = argument.Arity.MaximumNumberOfValues == 1;
        string name = isOptional ? $"[{FormatName(argument)}]" : FormatName(argument);
        return isSingle ? name : $"{name}...";
    }

    private static void WriteItems(RoffWriter page, IEnumerable<Argument> arguments, IEnumerable<Option> options)
    {
        foreach (Argument argument in arguments.Where(static a => !a.Hidden))
        {
            page.WriteItem(RoffWriter.Italic(FormatName(argument)), argument.Description ?? "");
        }

        foreach (Option option in options)
        {
            // Omit Windows-style aliases.
            IEnumerable<string> aliases = option.Aliases.Where(static a => a.StartsWith('-') && a != "-?");
            string names = string.Join(
                ", ",
                aliases.Append(option.Name).OrderBy(static n => n.Length).Select(RoffWriter.Bold)
            );
            page.WriteItem($"{names} {RoffWriter.Italic(FormatValue(option))}", option.Description ?? "");
        }
    }

    private static string FormatName(Argument argument) => (argument.HelpName ?? argument.Name).ToUpperInvariant();

    private static string FormatValue(Option option)
    {
        bool isFlag = option.Arity.MaximumNumberOfValues == 0 || option.ValueType == typeof(bool);
        if (isFlag)
        {
            return "";
        }

        return option.HelpName ?? option.Name.TrimStart('-').ToUpperInvariant();
    }

    private static IEnumerable<Option> GetVisible(IEnumerable<Option> options) => options.Where(static o => !o.Hidden);
}
