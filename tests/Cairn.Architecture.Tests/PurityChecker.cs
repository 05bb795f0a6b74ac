namespace Cairn.Architecture.Tests;

/// <summary>Finds references that core projects must not have: clocks, I/O, tasks, threads and randomness.</summary>
internal static class PurityChecker
{
    private static readonly string[] ImpureNamespaces =
    [
        "System.Threading",
        "System.IO",
        "System.Net",
        "System.Collections.Concurrent",
        "System.Timers",
        "System.Security.Cryptography",
        "System.Data",
        "System.Diagnostics.Metrics",
        "System.Diagnostics.Tracing",
        "Microsoft",
        "Grpc",
        "FASTER",
        "DotNext",
    ];

    private static readonly HashSet<string> ImpureTypes = new(StringComparer.Ordinal)
    {
        "System.Random",
        "System.TimeProvider",
        "System.Console",
        "System.Diagnostics.Stopwatch",
        "System.Diagnostics.Process",
        "System.Runtime.CompilerServices.IAsyncStateMachine",
    };

    // In-memory types that look like I/O, and the exceptions for invalid input.
    private static readonly HashSet<string> PureTypes = new(StringComparer.Ordinal)
    {
        "System.IO.InvalidDataException",
        "System.IO.EndOfStreamException",
        "System.IO.MemoryStream",
        "System.IO.Stream",
        "System.IO.StringReader",
        "System.IO.StringWriter",
        "System.IO.TextReader",
        "System.IO.TextWriter",
        "System.IO.Hashing.XxHash3",
        "System.IO.Hashing.XxHash32",
        "System.IO.Hashing.XxHash64",
        "System.IO.Hashing.NonCryptographicHashAlgorithm",
        "Microsoft.CodeAnalysis.EmbeddedAttribute",
    };

    private static readonly HashSet<string> ImpureMembers = new(StringComparer.Ordinal)
    {
        "System.DateTime.get_Now",
        "System.DateTime.get_UtcNow",
        "System.DateTime.get_Today",
        "System.DateTimeOffset.get_Now",
        "System.DateTimeOffset.get_UtcNow",
        "System.Guid.NewGuid",
        "System.Guid.CreateVersion7",
    };

    // The allowed members of Environment: constants, FailFast for broken invariants, and the thread ID, which
    // compiler-generated iterators use internally.
    private static readonly HashSet<string> PureEnvironment = new(StringComparer.Ordinal)
    {
        "System.Environment.get_NewLine",
        "System.Environment.FailFast",
        "System.Environment.get_CurrentManagedThreadId",
    };

    public static IEnumerable<string> FindImpurities(CompiledAssembly assembly)
    {
        IEnumerable<string> types = assembly.Types.Where(IsImpureType);
        IEnumerable<string> members = assembly.Members.Where(IsImpureMember);
        IEnumerable<string> imports = assembly.NativeImports.Select(static name => "native " + name);
        return types.Concat(members).Concat(imports).Order(StringComparer.Ordinal);
    }

    private static bool IsImpureMember(string member)
    {
        if (member.StartsWith("System.Environment.", StringComparison.Ordinal))
        {
            return !PureEnvironment.Contains(member);
        }

        return ImpureMembers.Contains(member);
    }

    private static bool IsImpureType(string type)
    {
        if (PureTypes.Contains(type))
        {
            return false;
        }

        return ImpureTypes.Contains(type)
            || type.StartsWith("System.Runtime.CompilerServices.Async", StringComparison.Ordinal)
            || ImpureNamespaces.Any(name => type.StartsWith(name + ".", StringComparison.Ordinal));
    }
}
