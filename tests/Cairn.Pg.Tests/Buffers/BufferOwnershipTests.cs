using System.Reflection;
using System.Runtime.CompilerServices;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Buffers;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Buffers;

/// <summary>
/// In a PG, a memory of bytes is borrowed, and so is every value that contains one. The state of a PG is in the fields
/// of its classes and in the variables that its callbacks capture. These may have a borrowed type only if they declare
/// it with <see cref="BorrowsAttribute"/>.
/// </summary>
public sealed class BufferOwnershipTests
{
    private const BindingFlags InstanceMembers =
        BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    private static readonly Assembly PgAssembly = typeof(PlacementGroup).Assembly;
    private static readonly Type[] KnownTypes = [.. PgAssembly.GetTypes(), .. typeof(StoreOp).Assembly.GetTypes()];

    [Fact]
    public void No_state_of_a_PG_holds_borrowed_bytes_without_declaring_it()
    {
        string[] found = [.. PgAssembly.GetTypes().Where(IsStateClass).SelectMany(FindUndeclaredFields)];

        Assert.True(
            found.Length == 0,
            $"keep these with Owned.Copy, or declare them with [Borrows]:\n{string.Join('\n', found)}"
        );
    }

    [Fact]
    public void Undeclared_fields_and_captured_variables_are_found()
    {
        Type closure = Assert.Single(typeof(Offender).GetNestedTypes(BindingFlags.NonPublic));

        Assert.Contains(
            nameof(Offender.Writes),
            Assert.Single(FindUndeclaredFields(typeof(Offender))),
            StringComparison.Ordinal
        );
        Assert.Contains(nameof(Offender.Defer), Assert.Single(FindUndeclaredFields(closure)), StringComparison.Ordinal);
    }

    [Fact]
    public void A_copy_shares_no_buffer_of_any_store_operation_or_message()
    {
        ObjectId id = new(1, "", "a");
        byte[] bytes = [1];
        StoreOp[] ops =
        [
            new WriteData(id, 0, bytes),
            new SetXattr(id, "x", bytes),
            new SetOmap(id, "k", bytes),
            new SetMeta("k", bytes),
            new SetLog(default, bytes),
        ];
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        RepOp write = new(null!, default, transaction, false, default, 0, 0) { Pg = default, Epoch = default };
        Push push = new(id, default, 0, 1, TransferCursor.Start, null, [new(0, bytes)], null, null)
        {
            Pg = default,
            Epoch = default,
        };
        ShardReadReply reply = new(0, "", bytes, []) { Pg = default, Epoch = default };

        // Two memories are equal if they refer to the same buffer.
        Assert.Empty(((RepOp)Owned.Copy(write).Value).Transaction.Ops.Intersect(ops));
        Assert.Empty(((Push)Owned.Copy(push).Value).Data.Intersect(push.Data));
        Assert.False(((ShardReadReply)Owned.Copy(reply).Value).Data.Equals(reply.Data));

        // Each of these types has one borrowed field, and no other type has any.
        object[] samples = [.. ops, write, push, reply];
        IEnumerable<string> borrowing = KnownTypes
            .Where(static type => type.IsAssignableTo(typeof(StoreOp)) || type.IsAssignableTo(typeof(PgMessage)))
            .SelectMany(static type => type.GetFields(InstanceMembers))
            .Where(static member => IsBorrowed(member.FieldType, []))
            .Select(static member => member.DeclaringType!.Name);
        Assert.Equal(samples.Select(static sample => sample.GetType().Name).Order(), borrowing.Order());
    }

    /// <summary>Records and structs are values, which live as long as the class that holds them.</summary>
    private static bool IsStateClass(Type type) =>
        type.Assembly == PgAssembly && type.IsClass && type.GetMethod("<Clone>$") is null;

    private static bool IsDeclared(MemberInfo member) => member.IsDefined(typeof(BorrowsAttribute));

    private static IEnumerable<string> FindUndeclaredFields(Type type)
    {
        string? holder = type.IsDefined(typeof(CompilerGeneratedAttribute)) ? FindUndeclaredCallback(type) : type.Name;
        if (holder is null || IsDeclared(type))
        {
            return [];
        }

        return type.GetFields(InstanceMembers)
            .Where(static member => !IsDeclared(member) && IsBorrowed(member.FieldType, []))
            .Select(member => $"{holder}: {member.Name}");
    }

    /// <summary>
    /// A lambda without a result may run in a later input. One with a result belongs to a query, which runs
    /// immediately.
    /// </summary>
    /// <returns>
    /// The method whose variables a closure holds, or null if that method is declared or has no callback.
    /// </returns>
    private static string? FindUndeclaredCallback(Type closure)
    {
        if (!closure.Name.StartsWith("<>c__DisplayClass", StringComparison.Ordinal))
        {
            return null;
        }

        // The compiler names the closures of one method's scopes "<>c__DisplayClassMETHOD_SCOPE", and their lambdas
        // "<NAME>b__N".
        Type owner = closure.DeclaringType!;
        string prefix = closure.Name[..(closure.Name.LastIndexOf('_') + 1)];
        MethodInfo? callback = owner
            .GetNestedTypes(BindingFlags.NonPublic)
            .Where(scope => scope.Name.StartsWith(prefix, StringComparison.Ordinal))
            .SelectMany(static scope => scope.GetMethods(InstanceMembers))
            .FirstOrDefault(static lambda => lambda.ReturnType == typeof(void));
        if (callback is null || IsDeclared(owner))
        {
            return null;
        }

        string method = callback.Name.Split('<', '>')[1];
        return owner.GetMember(method, InstanceMembers | BindingFlags.Static).Any(IsDeclared)
            ? null
            : $"{owner.Name}.{method}";
    }

    private static bool IsBorrowed(Type type, HashSet<Type> visited)
    {
        if (type == typeof(ReadOnlyMemory<byte>) || type == typeof(Memory<byte>) || type == typeof(ArraySegment<byte>))
        {
            return true;
        }

        return visited.Add(type) && GetContainedTypes(type).Any(contained => IsBorrowed(contained, visited));
    }

    private static IEnumerable<Type> GetContainedTypes(Type type)
    {
        if (type.HasElementType)
        {
            return [type.GetElementType()!];
        }

        bool isOwned = type.IsGenericType && type.GetGenericTypeDefinition() == typeof(Owned<>);
        if (isOwned || type.IsAssignableTo(typeof(Delegate)))
        {
            return [];
        }

        // The fields of a state class are checked separately, and a collection contains only its elements.
        if (IsStateClass(type) || !type.Assembly.FullName!.StartsWith("Cairn.", StringComparison.Ordinal))
        {
            return type.GenericTypeArguments;
        }

        IEnumerable<Type> subtypes = type.IsSealed ? [] : KnownTypes.Where(type.IsAssignableFrom);
        return type.GetFields(InstanceMembers).Select(static member => member.FieldType).Concat(subtypes);
    }

    private sealed class Offender
    {
        public List<(Eversion Version, StoreTransaction Changes)> Writes { get; } = [];

        public List<Owned<StoreTransaction>> Copies { get; } = [];

        public static Action Defer(OsdOp op) => () => GC.KeepAlive(op);
    }
}
