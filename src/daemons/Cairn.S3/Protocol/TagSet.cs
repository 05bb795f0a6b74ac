namespace Cairn.S3.Protocol;

/// <summary>The tags of objects and buckets.</summary>
internal static class TagSet
{
    public const int MaxForObject = 10;
    public const int MaxForBucket = 50;

    public static Pair[] FromHeader(string? header) =>
        Check(
            ParseQuery(header ?? "").Select(static tag => new Pair { Name = tag.Name, Value = tag.Value }),
            MaxForObject
        );

    public static Pair[] FromXml(XElement tagging, int max) =>
        FromElements(tagging.Allow("TagSet").Get("TagSet").Allow("Tag").Elements(), max);

    public static Pair[] FromElements(IEnumerable<XElement> tags, int max) =>
        Check(
            tags.Select(static tag => new Pair
            {
                Name = tag.Allow("Key", "Value").Get("Key").Value,
                Value = tag.FindText("Value") ?? "",
            }),
            max
        );

    public static XElement ToXml(IEnumerable<Pair> tags) =>
        Element(
            "Tagging",
            Element(
                "TagSet",
                tags.Select(static tag => Element("Tag", Element("Key", tag.Name), Element("Value", tag.Value)))
            )
        );

    private static Pair[] Check(IEnumerable<Pair> parsed, int max)
    {
        Pair[] tags = [.. parsed.OrderBy(static tag => tag.Name, StringComparer.Ordinal)];
        Require(tags.Length <= max, InvalidTag, $"There can be {max} tags.");
        Require(
            tags.All(static tag => tag.Name.Length is > 0 and <= 128 && tag.Value.Length <= 256),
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
