using System.Text;
using System.Text.Unicode;
using System.Xml;

namespace Cairn.S3.Protocol;

/// <summary>Reads and writes the XML documents of S3. Elements have no namespace in memory.</summary>
internal static class S3Xml
{
    public const string Declaration = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

    private const string Namespace = "http://s3.amazonaws.com/doc/2006-03-01/";
    private const int MaxDepth = 8;
    private const int MaxAttributes = 4;

    /// <summary>This limit leaves room for the longest key, written entirely in character references.</summary>
    private const int MaxTagBytes = 8 << 10;

    /// <summary>This limit leaves room for the list of an upload with 10,000 parts.</summary>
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

    /// <summary>Parses a document from a client, within limits on its complexity. Attributes are dropped.</summary>
    /// <param name="root">The required name of the root.</param>
    public static XElement ParseXml(byte[] document, string root)
    {
        RequireShortTags(document);

        try
        {
            StreamReader text = new(new MemoryStream(document), Encoding.UTF8, detectEncodingFromByteOrderMarks: false);
            using XmlReader reader = XmlReader.Create(text, ReaderSettings);
            return ReadDocument(reader).Get(root);
        }
        catch (XmlException e)
        {
            throw new S3Exception(
                MalformedXML,
                $"The XML is not well-formed at line {e.LineNumber}, position {e.LinePosition}."
            );
        }
    }

    /// <summary>
    /// Limits the distance from each opening angle bracket to the next. The XML reader parses a tag as a whole, and one
    /// with a million attributes takes hundreds of megabytes.
    /// </summary>
    private static void RequireShortTags(byte[] document)
    {
        foreach (Range tag in document.AsSpan().Split((byte)'<'))
        {
            Require(tag.End.Value - tag.Start.Value <= MaxTagBytes, MalformedXML, "A tag or a text is too long.");
        }
    }

    /// <summary>Writes a document without its declaration.</summary>
    public static byte[] FormatXml(XElement root) => FormatXml(root, GetNamespace(root));

    /// <inheritdoc cref="FormatXml(XElement)"/>
    public static byte[] FormatXml(XElement root, string xmlNamespace)
    {
        using MemoryStream output = new();
        WriteXml(output, root, xmlNamespace);
        return output.ToArray();
    }

    /// <inheritdoc cref="FormatXml(XElement)"/>
    public static void WriteXml(Stream output, XElement root) => WriteXml(output, root, GetNamespace(root));

    /// <summary>Refuses unknown children, which may ask for something that would not be done.</summary>
    public static XElement Allow(this XElement element, params string[] children)
    {
        if (!element.HasElements)
        {
            RequireBlank(element.Value);
        }

        XElement? unknown = element.Elements().FirstOrDefault(child => !children.Contains(child.Name.LocalName));
        Require(unknown is null, MalformedXML, $"The element {unknown?.Name} is not supported in {element.Name}.");
        return element;
    }

    /// <summary>Returns the only child with a name, or null if the child or the element itself is missing.</summary>
    public static XElement? Find(this XElement? element, string name)
    {
        if (element is null)
        {
            return null;
        }

        XElement[] children = [.. element.Elements(name).Take(2)];
        if (children.Length > 1)
        {
            throw new S3Exception(MalformedXML, $"The element {name} is repeated.");
        }

        return children.FirstOrDefault();
    }

    public static XElement Get(this XElement element, string name) =>
        element.Find(name) ?? throw CreateMissingElement(name);

    public static string? FindText(this XElement? element, string name)
    {
        XElement? child = element.Find(name);
        if (child is { HasElements: true })
        {
            throw new S3Exception(MalformedXML, $"The element {name} must contain only text.");
        }

        return child?.Value;
    }

    /// <summary>Returns the text of an optional child, which must be one of the choices.</summary>
    public static string? FindChoice(this XElement? element, string name, params string[] choices)
    {
        string? text = element.FindText(name);
        if (text is not null && !choices.Contains(text))
        {
            throw new S3Exception(MalformedXML, $"The element {name} must be one of {string.Join(", ", choices)}.");
        }

        return text;
    }

    /// <summary>Returns the text of a required child, which must be one of the choices.</summary>
    public static string GetChoice(this XElement element, string name, params string[] choices) =>
        element.FindChoice(name, choices) ?? throw CreateMissingElement(name);

    public static bool IsTrue(this XElement? element, string name) =>
        element.FindChoice(name, "true", "false", "TRUE", "FALSE", "True", "False") is "true" or "TRUE" or "True";

    public static long? FindNumber(this XElement? element, string name)
    {
        string? text = element.FindText(name)?.Trim();
        if (text is null)
        {
            return null;
        }

        bool isNegative = text.StartsWith('-');
        string digits = isNegative ? text[1..] : text;
        long magnitude = TryParseNumber(digits)
            ?? throw new S3Exception(MalformedXML, $"The element {name} must be an integer.");
        return isNegative ? -magnitude : magnitude;
    }

    private static S3Exception CreateMissingElement(string name) =>
        new(MalformedXML, $"The element {name} is missing.");

    /// <summary>
    /// Builds the tree of elements, within the limits on its depth and its size. An element has either children or
    /// text.
    /// </summary>
    /// <returns>An artificial element whose child is the root of the document.</returns>
    private static XElement ReadDocument(XmlReader reader)
    {
        // The artificial element gives the root a parent. TakeText returns the collected text and clears the buffer.
        Stack<XElement> openElements = new([new XElement("document")]);
        StringBuilder textSinceLastTag = new();
        int elementCount = 0;
        while (reader.Read())
        {
            // A start tag opens a child of the innermost open element.
            if (reader.NodeType == XmlNodeType.Element)
            {
                elementCount++;
                RequireWithinLimits(depth: openElements.Count, elementCount, reader.AttributeCount);
                RequireBlank(TakeText(textSinceLastTag));
                OpenChild(openElements, reader.LocalName);
            }

            // Text can arrive as several nodes, for example around a comment. Tags get here too, but their value is
            // empty.
            bool isInsideRoot = openElements.Count > 1;
            bool isIgnored = reader.NodeType is XmlNodeType.Comment or XmlNodeType.ProcessingInstruction;
            if (isInsideRoot && !isIgnored)
            {
                textSinceLastTag.Append(reader.Value);
            }

            // An empty element has no end tag, so it is closed as soon as it has been opened.
            if (reader.IsEmptyElement || reader.NodeType == XmlNodeType.EndElement)
            {
                XElement closed = openElements.Pop();
                SetText(closed, TakeText(textSinceLastTag));
            }
        }

        return openElements.Pop();
    }

    /// <summary>Adds a child to the innermost open element, and makes that child the innermost one.</summary>
    private static void OpenChild(Stack<XElement> openElements, string name)
    {
        XElement child = new(name);
        openElements.Peek().Add(child);
        openElements.Push(child);
    }

    /// <summary>Returns the collected text, and clears the builder.</summary>
    private static string TakeText(StringBuilder builder)
    {
        string text = builder.ToString();
        builder.Clear();
        return text;
    }

    private static void RequireWithinLimits(int depth, int elementCount, int attributeCount)
    {
        bool isWithinLimits = depth <= MaxDepth && elementCount <= MaxElements && attributeCount <= MaxAttributes;
        Require(isWithinLimits, MalformedXML, "The document is too complex.");
    }

    /// <summary>
    /// Gives an element the text that precedes its end tag. An element with children cannot have any.
    /// </summary>
    private static void SetText(XElement element, string text)
    {
        Require(IsValidText(text), MalformedXML, $"The element {element.Name} contains an invalid character.");
        if (element.HasElements)
        {
            RequireBlank(text);
        }
        else
        {
            element.Add(text);
        }
    }

    /// <summary>
    /// Refuses text where only elements belong. Dropping the text could turn a lifecycle rule for one prefix into a
    /// rule for the entire bucket.
    /// </summary>
    private static void RequireBlank(string text) =>
        Require(string.IsNullOrWhiteSpace(text), MalformedXML, "There is text where elements are expected.");

    /// <summary>Whether a text has neither NUL nor an unpaired surrogate, which UTF-8 cannot represent.</summary>
    private static bool IsValidText(string text) =>
        !text.Contains('\0', StringComparison.Ordinal) && Utf16.IsValid(text);

    private static string GetNamespace(XElement root) =>
        root.Name.LocalName is "Error" or "PostResponse" ? "" : Namespace;

    private static void WriteXml(Stream output, XElement root, string xmlNamespace)
    {
        using XmlWriter writer = XmlWriter.Create(output, WriterSettings);
        Write(writer, root, xmlNamespace);
    }

    private static void Write(XmlWriter writer, XElement element, string xmlNamespace)
    {
        writer.WriteStartElement(element.Name.LocalName, xmlNamespace);
        XAttribute? type = element.Attribute("type");
        if (type is not null)
        {
            writer.WriteAttributeString("xsi", "type", "http://www.w3.org/2001/XMLSchema-instance", type.Value);
        }

        foreach (XElement child in element.Elements())
        {
            Write(writer, child, xmlNamespace);
        }

        writer.WriteString(element.HasElements ? "" : element.Value);
        writer.WriteFullEndElement();
    }
}
