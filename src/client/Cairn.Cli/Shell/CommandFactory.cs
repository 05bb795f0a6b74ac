namespace Cairn.Cli.Shell;

/// <summary>
/// Defines commands. A name may be followed by its aliases. An exception fails the command with a one-line message.
/// </summary>
internal static class CommandFactory
{
    public static Command Group(string name, string description, params Command[] commands)
    {
        Command group = new(name, description);
        Array.ForEach(commands, group.Add);
        return group;
    }

    public static Command Define(string names, string description, Parameter[] parameters, Func<Invocation, Task> run)
    {
        Command command = new(names.Split(' ')[0], description);
        Array.ForEach(names.Split(' ')[1..], command.Aliases.Add);
        Array.ForEach([.. parameters.SelectMany(static p => p.Symbols).OfType<Argument>()], command.Add);
        Array.ForEach([.. parameters.SelectMany(static p => p.Symbols).OfType<Option>()], command.Add);
        command.SetAction(
            async (parsed, cancellationToken) =>
            {
                await using Invocation cli = new(parsed, cancellationToken);
                try
                {
                    // Some of these commands call on other programs, which would use their own identity.
                    if (cli.User is not null && command.Parents.Any(static group => group.Name is "volume" or "dev"))
                    {
                        throw new AdminException(
                            ErrorCode.PermissionDenied,
                            $"cannot run this command on behalf of {cli.User}"
                        );
                    }

                    await run(cli);
                    return cli.HasFailed ? ExitCode.Failed : cli.ExitStatus;
                }
                catch (Exception e)
                {
                    return ErrorPrinter.Write(e, cli.Error, cli.IsJson, cancellationToken);
                }
            }
        );
        return command;
    }

    public static Command Define(string names, string description, Func<Invocation, Task> run) =>
        Define(names, description, [], run);

    public static Command Define<T1>(
        string names,
        string description,
        Parameter<T1> a,
        Func<Invocation, T1, Task> run
    ) => Define(names, description, [a], cli => run(cli, a.Get(cli)));

    public static Command Define<T1, T2>(
        string names,
        string description,
        Parameter<T1> a,
        Parameter<T2> b,
        Func<Invocation, T1, T2, Task> run
    ) => Define(names, description, [a, b], cli => run(cli, a.Get(cli), b.Get(cli)));

    public static Command Define<T1, T2, T3>(
        string names,
        string description,
        Parameter<T1> a,
        Parameter<T2> b,
        Parameter<T3> c,
        Func<Invocation, T1, T2, T3, Task> run
    ) => Define(names, description, [a, b, c], cli => run(cli, a.Get(cli), b.Get(cli), c.Get(cli)));

    public static Command Define<T1, T2, T3, T4>(
        string names,
        string description,
        Parameter<T1> a,
        Parameter<T2> b,
        Parameter<T3> c,
        Parameter<T4> d,
        Func<Invocation, T1, T2, T3, T4, Task> run
    ) => Define(names, description, [a, b, c, d], cli => run(cli, a.Get(cli), b.Get(cli), c.Get(cli), d.Get(cli)));

    public static Command Define<T1, T2, T3, T4, T5>(
        string names,
        string description,
        Parameter<T1> a,
        Parameter<T2> b,
        Parameter<T3> c,
        Parameter<T4> d,
        Parameter<T5> e,
        Func<Invocation, T1, T2, T3, T4, T5, Task> run
    ) =>
        Define(names, description, [a, b, c, d, e], cli =>
            run(cli, a.Get(cli), b.Get(cli), c.Get(cli), d.Get(cli), e.Get(cli))
        );

    public static Command Define<T1, T2, T3, T4, T5, T6>(
        string names,
        string description,
        Parameter<T1> a,
        Parameter<T2> b,
        Parameter<T3> c,
        Parameter<T4> d,
        Parameter<T5> e,
        Parameter<T6> f,
        Func<Invocation, T1, T2, T3, T4, T5, T6, Task> run
    ) =>
        Define(names, description, [a, b, c, d, e, f], cli =>
            run(cli, a.Get(cli), b.Get(cli), c.Get(cli), d.Get(cli), e.Get(cli), f.Get(cli))
        );
}
