using System.Text;
using System.Xml;

namespace Cairn.S3.Protocol;

/// <summary>Reads and writes the XML documents of S3. Elements have no namespace in memory.</summary>
internal static class S3Xml
{
    public const string Declaration = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

    private const string Namespace = "http://s3.amazonaws.com/doc/2006-03-01/";
    private const int MaxDepth = 8;

    /// <summary>Enough for the longest key in character references.</summary>
    private const int MaxTagBytes = 8 << 10;

    /// <summary>Enough for 10,000 parts.</summary>
    private const int MaxElements = 60_000;

    // Keys can contain control characters, which only XML 1.1 allows. S3 writes them as character references.
    private static readonly XmlReaderSettings ReaderSettings = new()
    {
        DtdProcessing = DtdProcessing.Prohibit,
        CheckCharacters = false,
    };

    private static readonly XmlWriterSettings WriterSettings = new()
    {
        Encoding = new UTF8Encoding(false),
        OmitXmlDeclaration = true,
        CheckCharacters = false,
        NewLineHandling = NewLineHandling.Entitize,
    };

    /// <summary>Creates an element, or nothing if it has no value.</summary>
    public static XElement? Optional(string name, object? value) => value is null or "" ? null : new(name, value);

    public static XElement Element(string name, params object?[] content) => new(name, content);

    /// <param name="root">The required name of the root.</param>
    public static XElement ParseXml(byte[] document, string root)
    {
        // The reader parses a tag as a whole, and one with a million attributes takes hundreds of megabytes.
        foreach (Range tag in document.AsSpan().Split((byte)'<'))
        {
            Require(tag.End.Value - tag.Start.Value <= MaxTagBytes, MalformedXML, "A tag or a text is too long.");
        }

        Stack<XElement> open = new([new XElement("document")]);
        try
        {
            using XmlReader reader = XmlReader.Create(
                new StreamReader(new MemoryStream(document), Encoding.UTF8, false),
                ReaderSettings
            );
            StringBuilder text = new();
            for (int count = 0; reader.Read(); )
            {
                if (reader.NodeType == XmlNodeType.Element)
                {
                    Require(
                        open.Count <= MaxDepth && ++count <= MaxElements && reader.AttributeCount <= 4,
                        MalformedXML,
                        "The document is too complex."
                    );
                    RequireBlank(text.ToString());
                    XElement element = new(reader.LocalName);
                    open.Peek().Add(element);
                    open.Push(element);
                    text.Clear();
                }

                text.Append(
                    open.Count == 1 || reader.NodeType is XmlNodeType.Comment or XmlNodeType.ProcessingInstruction
                        ? ""
                        : reader.Value
                );
                if (reader.IsEmptyElement || reader.NodeType == XmlNodeType.EndElement)
                {
                    (XElement closed, string value) = (open.Pop(), text.ToString());
                    Require(
                        IsValidText(value),
                        MalformedXML,
                        $"The element {closed.Name} contains an invalid character."
                    );
                    RequireBlank(closed.HasElements ? value : "");
                    closed.Add(closed.HasElements ? null : value);
                    text.Clear();
                }
            }
        }
        catch (XmlException e)
        {
            throw new S3Exception(
                MalformedXML,
                $"The XML is not well-formed at line {e.LineNumber}, position {e.LinePosition}."
            );
        }

        return open.Pop().Get(root);
    }

    /// <summary>Writes a document without its declaration.</summary>
    public static byte[] FormatXml(XElement root)
    {
        using MemoryStream output = new();
        using (XmlWriter writer = XmlWriter.Create(output, WriterSettings))
        {
            Write(writer, root, root.Name.LocalName is "Error" or "PostResponse" ? "" : Namespace);
        }

        return output.ToArray();
    }

    /// <summary>Refuses unknown children, which may ask for something that would not be done.</summary>
    public static XElement Allow(this XElement element, params string[] children)
    {
        RequireBlank(element.HasElements ? "" : element.Value);
        XElement? unknown = element.Elements().FirstOrDefault(child => !children.Contains(child.Name.LocalName));
        Require(unknown is null, MalformedXML, $"The element {unknown?.Name} is not supported in {element.Name}.");
        return element;
    }

    public static XElement? Find(this XElement? element, string name) =>
        element?.Elements(name).Take(2).ToArray() switch
        {
            null or [] => null,
            [var only] => only,
            _ => throw new S3Exception(MalformedXML, $"The element {name} is repeated."),
        };

    public static XElement Get(this XElement element, string name) =>
        element.Find(name) ?? throw new S3Exception(MalformedXML, $"The element {name} is missing.");

    public static string? FindText(this XElement? element, string name) =>
        element.Find(name) is { HasElements: true }
            ? throw new S3Exception(MalformedXML, $"The element {name} must contain only text.")
            : element.Find(name)?.Value;

    public static string? FindChoice(this XElement? element, string name, params string[] choices) =>
        element.FindText(name) is var text && (text is null || choices.Contains(text))
            ? text
            : throw new S3Exception(MalformedXML, $"The element {name} must be one of {string.Join(", ", choices)}.");

    public static string GetChoice(this XElement element, string name, params string[] choices) =>
        element.FindChoice(name, choices) ?? element.Get(name).Value;

    public static bool IsTrue(this XElement? element, string name) =>
        element.FindChoice(name, "true", "false", "TRUE", "FALSE", "True", "False") is "true" or "TRUE" or "True";

    public static long? FindNumber(this XElement? element, string name) =>
        element.FindText(name)?.Trim() switch
        {
            null => null,
            ['-', .. var digits] when TryParseNumber(digits) is { } number => -number,
            var text => TryParseNumber(text)
                ?? throw new S3Exception(MalformedXML, $"The element {name} must be an integer."),
        };

    /// <summary>
    /// Dropping the text could turn a lifecycle rule for one prefix into a rule for the entire bucket.
    /// </summary>
    private static void RequireBlank(string text) =>
        Require(string.IsNullOrWhiteSpace(text), MalformedXML, "There is text where elements are expected.");

    private static bool IsValidText(string text) =>
        !text.Contains('\0', StringComparison.Ordinal) && Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(text)) == text;

    private static void Write(XmlWriter writer, XElement element, string ns)
    {
        writer.WriteStartElement(element.Name.LocalName, ns);
        if (element.Attribute("type") is { } type)
        {
            writer.WriteAttributeString("xsi", "type", "http://www.w3.org/2001/XMLSchema-instance", type.Value);
        }

        foreach (XElement child in element.Elements())
        {
            Write(writer, child, ns);
        }

        writer.WriteString(element.HasElements ? "" : element.Value);
        writer.WriteFullEndElement();
    }
}
