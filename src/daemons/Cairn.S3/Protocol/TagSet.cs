namespace Cairn.S3.Protocol;

/// <summary>The tags of objects and buckets.</summary>
internal static class TagSet
{
    public const int MaxForObject = 10;
    public const int MaxForBucket = 50;

    private const int MaxKeyLength = 128;
    private const int MaxValueLength = 256;

    public static Pair[] FromHeader(string? header)
    {
        IEnumerable<Pair> tags = ParseQuery(header ?? "")
            .Select(static tag => new Pair { Name = tag.Name, Value = tag.Value });
        return SortAndCheck(tags, MaxForObject);
    }

    public static Pair[] FromXml(XElement tagging, int max)
    {
        XElement tagSet = tagging.Allow("TagSet").Get("TagSet");
        return FromElements(tagSet.Allow("Tag").Elements(), max);
    }

    public static Pair[] FromElements(IEnumerable<XElement> tags, int max) => SortAndCheck(tags.Select(ParseTag), max);

    public static XElement ToXml(IEnumerable<Pair> tags) =>
        Element("Tagging", Element("TagSet", tags.Select(FormatTag)));

    private static Pair ParseTag(XElement tag)
    {
        tag.Allow("Key", "Value");
        return new Pair { Name = tag.Get("Key").Value, Value = tag.FindText("Value") ?? "" };
    }

    private static XElement FormatTag(Pair tag) =>
        Element("Tag", Element("Key", tag.Name), Element("Value", tag.Value));

    private static Pair[] SortAndCheck(IEnumerable<Pair> parsed, int max)
    {
        Pair[] tags = [.. parsed.OrderBy(static tag => tag.Name, StringComparer.Ordinal)];
        Require(tags.Length <= max, InvalidTag, $"There can be {max} tags.");
        Require(
            tags.All(static tag => tag.Name.Length is > 0 and <= MaxKeyLength && tag.Value.Length <= MaxValueLength),
            InvalidTag,
            "The key of a tag has 1 to 128 characters, and its value up to 256."
        );
        Require(
            tags.DistinctBy(static tag => tag.Name).Count() == tags.Length,
            InvalidTag,
            "The key of a tag is repeated."
        );
        return tags;
    }
}
