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

    public Parameter<T> Default(T value) =>
        Configure(a => a.DefaultValueFactory = _ => value, o => o.DefaultValueFactory = _ => value);

    /// <summary>Allows an argument to be omitted.</summary>
    public Parameter<T?> Optional() =>
        Configure(a => a.Arity = new ArgumentArity(0, a.Arity.MaximumNumberOfValues), null)!;

    /// <summary>Requires an option.</summary>
    public Parameter<T> Required() => Configure(null, o => o.Required = true);

    public Parameter<T> OneOf(params string[] values) =>
        Configure(a => a.AcceptOnlyFromAmong(values), o => o.AcceptOnlyFromAmong(values));

    public Parameter<T> Configure(Action<Argument<T>>? argument, Action<Option<T>>? option)
    {
        (Symbols[0] is Argument<T> a ? (Action)(() => argument!(a)) : () => option!((Option<T>)Symbols[0]))();
        return this;
    }
}
