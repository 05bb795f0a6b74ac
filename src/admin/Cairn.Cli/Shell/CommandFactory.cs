namespace Cairn.Cli.Shell;

/// <summary>
/// Defines commands. A name may be followed by its aliases. An exception fails the command with a one-line message.
/// </summary>
internal static class CommandFactory
{
    public static Command Group(string name, string description, params Command[] commands)
    {
        Command group = new(name, description);
        foreach (Command command in commands)
        {
            group.Add(command);
        }

        return group;
    }

    /// <summary>Defines a command whose handler reads the values of the parameters itself.</summary>
    /// <param name="names">The name of the command, followed by its aliases, separated by spaces.</param>
    /// <param name="description">The help text.</param>
    /// <param name="parameters">The arguments and options.</param>
    /// <param name="run">The handler.</param>
    /// <remarks>
    /// The generic overloads read the values in the order of the parameters, and pass them to the handler.
    /// </remarks>
    public static Command Define(string names, string description, Parameter[] parameters, Func<Invocation, Task> run)
    {
        string[] nameAndAliases = names.Split(' ');
        Command command = new(nameAndAliases[0], description);
        foreach (string alias in nameAndAliases[1..])
        {
            command.Aliases.Add(alias);
        }

        Symbol[] symbols = [.. parameters.SelectMany(static parameter => parameter.Symbols)];
        foreach (Argument argument in symbols.OfType<Argument>())
        {
            command.Add(argument);
        }

        foreach (Option option in symbols.OfType<Option>())
        {
            command.Add(option);
        }

        command.SetAction((parsed, cancellationToken) => RunAsync(command, run, parsed, cancellationToken));
        return command;
    }

    public static Command Define(string names, string description, Func<Invocation, Task> run) =>
        Define(names, description, [], run);

    public static Command Define<T1>(
        string names,
        string description,
        Parameter<T1> first,
        Func<Invocation, T1, Task> run
    ) => Define(names, description, [first], cli => run(cli, first.Get(cli)));

    public static Command Define<T1, T2>(
        string names,
        string description,
        Parameter<T1> first,
        Parameter<T2> second,
        Func<Invocation, T1, T2, Task> run
    ) => Define(names, description, [first, second], cli => run(cli, first.Get(cli), second.Get(cli)));

    public static Command Define<T1, T2, T3>(
        string names,
        string description,
        Parameter<T1> first,
        Parameter<T2> second,
        Parameter<T3> third,
        Func<Invocation, T1, T2, T3, Task> run
    ) =>
        Define(names, description, [first, second, third], cli =>
            run(cli, first.Get(cli), second.Get(cli), third.Get(cli))
        );

    public static Command Define<T1, T2, T3, T4>(
        string names,
        string description,
        Parameter<T1> first,
        Parameter<T2> second,
        Parameter<T3> third,
        Parameter<T4> fourth,
        Func<Invocation, T1, T2, T3, T4, Task> run
    ) =>
        Define(names, description, [first, second, third, fourth], cli =>
            run(cli, first.Get(cli), second.Get(cli), third.Get(cli), fourth.Get(cli))
        );

    public static Command Define<T1, T2, T3, T4, T5>(
        string names,
        string description,
        Parameter<T1> first,
        Parameter<T2> second,
        Parameter<T3> third,
        Parameter<T4> fourth,
        Parameter<T5> fifth,
        Func<Invocation, T1, T2, T3, T4, T5, Task> run
    ) =>
        Define(names, description, [first, second, third, fourth, fifth], cli =>
            run(cli, first.Get(cli), second.Get(cli), third.Get(cli), fourth.Get(cli), fifth.Get(cli))
        );

    public static Command Define<T1, T2, T3, T4, T5, T6>(
        string names,
        string description,
        Parameter<T1> first,
        Parameter<T2> second,
        Parameter<T3> third,
        Parameter<T4> fourth,
        Parameter<T5> fifth,
        Parameter<T6> sixth,
        Func<Invocation, T1, T2, T3, T4, T5, T6, Task> run
    ) =>
        Define(names, description, [first, second, third, fourth, fifth, sixth], cli =>
            run(cli, first.Get(cli), second.Get(cli), third.Get(cli), fourth.Get(cli), fifth.Get(cli), sixth.Get(cli))
        );

    /// <summary>Runs the handler of a command, prints any failure, and returns the exit status.</summary>
    private static async Task<int> RunAsync(
        Command command,
        Func<Invocation, Task> run,
        ParseResult parsed,
        CancellationToken cancellationToken
    )
    {
        await using Invocation cli = new(parsed, cancellationToken);
        try
        {
            if (cli.User is not null && !SupportsActingForUser(command))
            {
                throw new AdminException(
                    ErrorCode.PermissionDenied,
                    $"cannot run this command on behalf of {cli.User}"
                );
            }

            await run(cli);
            cli.NotifyUnprintedChanges();

            // A handler can report a failure without throwing, or pass on the exit status of a program that it ran.
            return cli.HasFailed ? ExitCode.Failed : cli.ExitStatus;
        }
        catch (Exception e)
        {
            cli.NotifyUnprintedChanges();
            return ErrorPrinter.Write(e, cli.Error, cli.IsJson, cancellationToken);
        }
    }

    /// <summary>
    /// Whether a command accepts --as. Some commands of `cairn volume` and `cairn dev` rely on other programs, which
    /// would use their own identity.
    /// </summary>
    private static bool SupportsActingForUser(Command command) =>
        !command.Parents.Any(static group => group.Name is "volume" or "dev");
}
