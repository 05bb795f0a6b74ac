using System.Collections.Immutable;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Volumes;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// What each block of a volume or a snapshot may read as. That is one tag (see <see cref="Blocks"/>), unless a loss has
/// named the block or a write to it has failed. The next read then decides which of several tags it has from now on.
/// </summary>
/// <remarks>
/// A snapshot, a clone or a copy shares the undecided values with its source, so a read of one decides for all of them.
/// </remarks>
internal sealed class ContentModel
{
    private const string IsCorrect = "a block that no loss has named is correct";
    private const string IsOlderVersion = "a named block is an older version, the parent's data or zeros";
    private const string IsStable = "a named block stays the same once it has been read";
    private const string IsGrownRangeZero = "the range that a volume gains reads as zeros";

    private const long Zeros = 0;

    /// <summary>The blocks beyond the end are zeros, and keep the tags that they had before a shrink.</summary>
    private readonly Block[] _blocks;

    private readonly List<ContentModel> _beforeLosses = [];

    /// <summary>Creates the model of an empty volume.</summary>
    public ContentModel(int size)
    {
        Size = size;
        _blocks = new Block[Blocks.Max];
        Array.Fill(_blocks, new Block(new Value([Zeros], IsCorrect), Past: [Zeros]));
    }

    private ContentModel(ContentModel source)
    {
        Size = source.Size;
        _blocks = [.. source._blocks];
    }

    /// <summary>The size in blocks.</summary>
    public int Size { get; private set; }

    /// <summary>The content before each loss that has named it, oldest first.</summary>
    public IReadOnlyList<ContentModel> BeforeLosses => _beforeLosses;

    public ContentModel Copy() => new(this);

    /// <summary>Replaces the size and all blocks, as a restore or an import does.</summary>
    public void Assign(ContentModel source)
    {
        Size = source.Size;
        for (int i = 0; i < _blocks.Length; i++)
        {
            Block block = source._blocks[i];
            _blocks[i] = block with { Past = block.Past.Union(_blocks[i].Past) };
        }
    }

    public void Resize(int size)
    {
        for (int i = Math.Min(Size, size); i < _blocks.Length; i++)
        {
            _blocks[i] = _blocks[i] with { Value = new Value([Zeros], IsGrownRangeZero) };
        }

        Size = size;
    }

    /// <summary>Lets the named blocks have any tag that they have ever had.</summary>
    public void Lose(IReadOnlyCollection<int> named)
    {
        if (named.Count == 0)
        {
            return;
        }

        _beforeLosses.Add(Copy());
        foreach (int i in named)
        {
            _blocks[i] = _blocks[i] with { Value = new Value(_blocks[i].Past, IsOlderVersion) };
        }
    }

    /// <summary>Lets blocks have either their present tags or new ones.</summary>
    public void BeginWrite(int first, long[] tags)
    {
        for (int i = 0; i < tags.Length; i++)
        {
            (Value value, ImmutableHashSet<long> past) = _blocks[first + i];
            _blocks[first + i] = new Block(new Value(value.Tags.Add(tags[i]), value.Property), past.Add(tags[i]));
        }
    }

    /// <summary>Requires the tags of an acknowledged write, except in the blocks that a loss has named meanwhile.</summary>
    /// <param name="begun">The content from the time after which a loss can have taken the write.</param>
    public void CompleteWrite(ContentModel begun, int first, long[] tags)
    {
        for (int i = first; i < first + tags.Length; i++)
        {
            if (_blocks[i].Value == begun._blocks[i].Value)
            {
                _blocks[i] = _blocks[i] with { Value = new Value([tags[i - first]], IsCorrect) };
            }
        }
    }

    /// <summary>Checks a read, and requires the same tags from now on, unless a loss has named them meanwhile.</summary>
    /// <param name="begun">The content when the read began.</param>
    /// <returns>The first wrong block, or null.</returns>
    public Violation? CompleteRead(ContentModel begun, int first, long[] tags)
    {
        Violation? wrong = FindWrongBlock(first, tags);
        if (wrong is not null)
        {
            return wrong;
        }

        for (int i = first; i < first + tags.Length; i++)
        {
            if (_blocks[i].Value == begun._blocks[i].Value)
            {
                _blocks[i].Value.Decide(tags[i - first]);
            }
        }

        return null;
    }

    /// <returns>The first block that cannot have its tag, or null.</returns>
    public Violation? FindWrongBlock(int first, long[] tags)
    {
        for (int i = 0; i < tags.Length; i++)
        {
            Value value = _blocks[first + i].Value;
            if (!value.Tags.Contains(tags[i]))
            {
                string expected = string.Join(" or ", value.Tags.Order());
                return new Violation(value.Property, $"block {first + i} is {tags[i]} instead of {expected}");
            }
        }

        return null;
    }

    /// <param name="Past">Every tag that the block may have had, here or in the volumes from which it comes.</param>
    private readonly record struct Block(Value Value, ImmutableHashSet<long> Past);

    /// <summary>The tags that one version of a block may have.</summary>
    private sealed class Value(ImmutableHashSet<long> tags, string property)
    {
        public ImmutableHashSet<long> Tags { get; private set; } = tags;

        /// <summary>The property that any other tag would violate.</summary>
        public string Property { get; private set; } = property;

        public void Decide(long tag)
        {
            if (Tags.Count > 1)
            {
                Tags = [tag];
            }

            if (Property == IsOlderVersion)
            {
                Property = IsStable;
            }
        }
    }
}
