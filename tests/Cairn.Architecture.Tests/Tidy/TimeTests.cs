using System.Diagnostics;
using System.Reflection;
using System.Reflection.Emit;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// Product code reads time only through a <see cref="TimeProvider"/>, so that tests and simulations can control it.
/// </summary>
public sealed class TimeTests
{
    /// <summary>Namespaces and types that may use the system clock directly.</summary>
    private static readonly string[] Exempt =
    [
        // Hot path: event loops measure how long real threads and sockets are blocked.
        "Cairn.Messaging.DataPlane.Loops",
        "Cairn.Messaging.TimeoutSource", // Its CancelAfter uses the provider that it was constructed with.
        "Cairn.Store.Commit", // Hot path: group commit paces dedicated threads that block in the kernel.
        "Cairn.Store.LatencyMeter", // Hot path: the latency of the physical disk.
        "Cairn.Store.Maintenance.Checkpointer", // Yields the store's lock to other threads for a real interval.
        "Cairn.Store.Reading", // Hot path: timestamps for LatencyMeter.
    ];

    private static readonly Dictionary<short, OperandType> Operands = typeof(OpCodes)
        .GetFields()
        .Select(static f => (OpCode)f.GetValue(null)!)
        .ToDictionary(static o => o.Value, static o => o.OperandType);

    private static readonly string[] Uses =
    [
        .. ProjectDependencies
            .Direct.Keys.SelectMany(static p => Assembly.Load(ProjectDependencies.GetAssemblyName(p)).GetTypes())
            .SelectMany(UsesIn)
            .Distinct(),
    ];

    [Fact]
    public void Product_code_does_not_use_the_system_clock()
    {
        string[] found = [.. Uses.Where(static use => !Exempt.Any(name => Covers(name, use)))];
        Assert.True(
            found.Length == 0,
            $"Use a TimeProvider, or TimeoutSource instead of CancelAfter:\n{string.Join('\n', found)}"
        );
    }

    [Fact]
    public void Every_exemption_is_still_needed() =>
        Assert.All(Exempt, static name => Assert.Contains(Uses, use => Covers(name, use)));

    private static bool Covers(string name, string use) =>
        use.StartsWith(name, StringComparison.Ordinal) && use[name.Length] is '.' or '+' or ' ';

    private static IEnumerable<string> UsesIn(Type type)
    {
        const BindingFlags All =
            BindingFlags.DeclaredOnly
            | BindingFlags.Public
            | BindingFlags.NonPublic
            | BindingFlags.Instance
            | BindingFlags.Static;
        return type.GetMembers(All)
            .OfType<MethodBase>()
            .SelectMany(Callees)
            .Where(UsesSystemClock)
            .Select(callee => $"{type.FullName} calls {callee.DeclaringType!.Name}.{callee.Name}");
    }

    private static bool UsesSystemClock(MethodBase callee)
    {
        Type? type = callee.DeclaringType;
        bool Takes<T>() => callee.GetParameters().Any(static p => p.ParameterType == typeof(T));
        return !Takes<TimeProvider>()
            && callee.Name switch
            {
                _ when type == typeof(Stopwatch) || type == typeof(Timer) || type == typeof(System.Timers.Timer) =>
                    true,
                "get_Now" or "get_UtcNow" or "get_Today" => type == typeof(DateTime) || type == typeof(DateTimeOffset),
                "get_TickCount" or "get_TickCount64" => type == typeof(Environment),
                "Sleep" => type == typeof(Thread),
                "Delay" or "WaitAsync" => typeof(Task).IsAssignableFrom(type) && (Takes<TimeSpan>() || Takes<int>()),
                ".ctor" or "CancelAfter" => (type == typeof(CancellationTokenSource) || type == typeof(PeriodicTimer))
                    && (Takes<TimeSpan>() || Takes<int>()),
                _ => false,
            };
    }

    /// <summary>Walks a method's IL, and returns the methods that it calls or creates delegates for.</summary>
    private static IEnumerable<MethodBase> Callees(MethodBase method)
    {
        byte[] il = method.GetMethodBody()?.GetILAsByteArray() ?? [];
        for (int at = 0; at < il.Length; )
        {
            OperandType operand = Operands[il[at++] == 0xFE ? unchecked((short)(0xFE00 | il[at++])) : il[at - 1]];
            if (operand == OperandType.InlineMethod)
            {
                Type[]? generics = method.IsGenericMethod ? method.GetGenericArguments() : null;
                int token = BitConverter.ToInt32(il, at);
                yield return method.Module.ResolveMethod(token, method.DeclaringType!.GetGenericArguments(), generics)!;
            }

            at += operand switch
            {
                OperandType.InlineNone => 0,
                OperandType.ShortInlineBrTarget or OperandType.ShortInlineI or OperandType.ShortInlineVar => 1,
                OperandType.InlineVar => 2,
                OperandType.InlineI8 or OperandType.InlineR => 8,
                OperandType.InlineSwitch => 4 + (4 * BitConverter.ToInt32(il, at)),
                _ => 4,
            };
        }
    }
}
