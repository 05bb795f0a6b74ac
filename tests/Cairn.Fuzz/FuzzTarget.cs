using System.Diagnostics.CodeAnalysis;
using Cairn.Fuzz.Inputs;
using Cairn.Fuzz.Targets;

namespace Cairn.Fuzz;

/// <summary>Passes arbitrary bytes to the parsers of one kind of input, and checks what they do with them.</summary>
/// <remarks>
/// A target catches only the exceptions by which its parsers are documented to refuse input. Any other exception is a
/// failure, and so is an excessive allocation. The fuzzer detects hangs.
/// </remarks>
public abstract class FuzzTarget
{
    private const int QuotedBytes = 32;

    public static IReadOnlyList<FuzzTarget> All { get; } =
    [
        new BackupTarget(),
        new CapabilityTarget(),
        new CommandTarget(),
        new CredentialTarget(),
        new CrushTarget(),
        new FrameTarget(),
        new ImageTarget(),
        new MapTarget(),
        new NbdTarget(),
        new PgMessageTarget(),
        new S3DocumentTarget(),
        new S3RequestTarget(),
    ];

    /// <summary>The name on the command line, and that of the corpus file.</summary>
    public abstract string Name { get; }

    /// <summary>The namespaces whose string literals are the keywords that the fuzzer inserts into inputs.</summary>
    public virtual string[] KeywordNamespaces => [];

    /// <summary>The most bytes that one input may allocate, including garbage. An input has a few kilobytes.</summary>
    protected virtual long MaxAllocatedBytes => 16 << 20;

    /// <exception cref="ArgumentException">There is no such target.</exception>
    public static FuzzTarget Get(string name) =>
        All.FirstOrDefault(target => target.Name == name)
        ?? throw new ArgumentException($"there is no fuzz target '{name}'");

    /// <summary>Returns valid inputs, from which the fuzzer starts.</summary>
    public abstract IEnumerable<byte[]> CreateSeeds();

    /// <summary>Runs one input. Any exception is a failure.</summary>
    /// <returns>Whether the input was accepted.</returns>
    public bool Run(byte[] input)
    {
        Prepare();

        long allocatedBefore = GC.GetTotalAllocatedBytes();
        bool isAccepted = Parse(new InputReader(input));
        long allocated = GC.GetTotalAllocatedBytes() - allocatedBefore;

        Require(allocated <= MaxAllocatedBytes, $"{input.Length} bytes of input allocated {allocated >> 20} MiB");
        return isAccepted;
    }

    protected static void Require([DoesNotReturnIf(false)] bool condition, string problem)
    {
        if (!condition)
        {
            throw new FuzzFailureException(problem);
        }
    }

    /// <summary>Checks that a value has the same encoding after it has been decoded and encoded again.</summary>
    protected static void RequireSameEncoding(string what, byte[] first, byte[] second)
    {
        int position = first.AsSpan().CommonPrefixLength(second);
        if (position < Math.Max(first.Length, second.Length))
        {
            string before = Convert.ToHexString([.. first.Skip(position).Take(QuotedBytes)]);
            string after = Convert.ToHexString([.. second.Skip(position).Take(QuotedBytes)]);
            throw new FuzzFailureException(
                $"{what} changes in a round trip, at byte {position} from {before} to {after}"
            );
        }
    }

    /// <summary>Loads what all inputs share, so that its memory is not charged to the first of them.</summary>
    protected virtual void Prepare() { }

    /// <returns>Whether the input was accepted.</returns>
    protected abstract bool Parse(InputReader input);
}
