using System.CommandLine.Parsing;

namespace Cairn.Cli.Shell;

/// <summary>An argument, an option, or a group of them that yields one value.</summary>
internal abstract class Parameter(IReadOnlyList<Symbol> symbols)
{
    public IReadOnlyList<Symbol> Symbols => symbols;
}

/// <inheritdoc/>
internal sealed class Parameter<T>(IReadOnlyList<Symbol> symbols, Func<Invocation, T> get) : Parameter(symbols)
{
    public T Get(Invocation cli) => get(cli);

    /// <summary>Sets the value that the parameter has if it is omitted.</summary>
    public Parameter<T> Default(T value)
    {
        Func<ArgumentResult, T> getDefault = _ => value;
        return Configure(
            argument => argument.DefaultValueFactory = getDefault,
            option => option.DefaultValueFactory = getDefault
        );
    }

    /// <summary>Allows an argument to be omitted.</summary>
    public Parameter<T?> Optional()
    {
        static void AllowNoValue(Argument<T> argument) =>
            argument.Arity = new ArgumentArity(0, argument.Arity.MaximumNumberOfValues);

        return Configure(AllowNoValue, configureOption: null)!;
    }

    /// <summary>Requires an option.</summary>
    public Parameter<T> Required() => Configure(configureArgument: null, option => option.Required = true);

    /// <summary>Restricts the parameter to these values.</summary>
    public Parameter<T> OneOf(params string[] values) =>
        Configure(argument => argument.AcceptOnlyFromAmong(values), option => option.AcceptOnlyFromAmong(values));

    /// <summary>
    /// Changes the underlying argument or option with the action for its kind. The action for the other kind may be
    /// null.
    /// </summary>
    public Parameter<T> Configure(Action<Argument<T>>? configureArgument, Action<Option<T>>? configureOption)
    {
        if (Symbols[0] is Argument<T> argument)
        {
            configureArgument!(argument);
        }
        else
        {
            configureOption!((Option<T>)Symbols[0]);
        }

        return this;
    }
}
