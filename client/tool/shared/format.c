#include "client/tool/shared/format.h"

#include "base/json/scan.h"

#define WANTED                                                                                     \
	"expected one JSON object per event, such as "                                             \
	"{\"stream\":\"Order-1\",\"type\":\"OrderPlaced\",\"data\":{}}"
#define SQL                                                                                        \
	"is SQL, not JSON: " WANTED                                                                \
	"; load it into a database and use `python3 -m annal.postgres import`"
/* Without json-parse, JSON in the column `data` would be stored as a text. */
#define TABLE(separator)                                                                           \
	"looks like CSV, not JSON: " WANTED "; mlr --icsv " separator                              \
	"--ojsonl put 'if (is_empty($data)) {unset $data}' then json-parse -f data FILE | annal "  \
	"import - converts it (use --map to assign "                                               \
	"columns to fields)"
#define TAR_MARK_AT 257u

/* ---- lines ---- */

/* The first line that is not empty, without its end. *rest: the text behind it. */
static struct span first_line(struct span text, struct span *rest)
{
	const uint8_t *end = text.data + text.size, *at = scan_space(text.data, end);
	const uint8_t *newline = at < end ? memchr(at, '\n', (size_t)(end - at)) : NULL;
	const uint8_t *behind = newline != NULL ? newline : end;

	*rest = span_of(behind, (size_t)(end - behind));
	return span_of(at, (size_t)(behind - at));
}

static bool begins_with(struct span text, char wanted)
{
	const uint8_t *end = text.data + text.size, *at = scan_space(text.data, end);

	return at < end && *at == (uint8_t)wanted;
}

/* Whether the line begins an object that ends on a later line. */
static bool is_begun(struct span line)
{
	struct scan_problem problem;
	const uint8_t *end = line.data + line.size;

	return begins_with(line, '{') && scan_value(line.data, end, &problem) == NULL &&
	       problem.at == end;
}

/*
 * Whether several objects stand on one line, as in files without line ends or with those of old
 * systems.
 */
static bool has_several(struct span line)
{
	struct scan_problem problem;
	const uint8_t *end = line.data + line.size;
	const uint8_t *at = begins_with(line, '{') ? scan_value(line.data, end, &problem) : NULL;

	return at != NULL && begins_with(span_of(at, (size_t)(end - at)), '{');
}

bool tool_format_has_values(struct span text)
{
	struct span rest, line = first_line(text, &rest);

	if (begins_with(line, '[') || has_several(line))
		return true;
	/*
	 * If another object follows, the first line was cut short, as by a program that was killed.
	 */
	return is_begun(line) &&
	       scan_space(rest.data, rest.data + rest.size) < rest.data + rest.size &&
	       !begins_with(rest, '{');
}

/* ---- other formats ---- */

/* The first of what separates the columns of tables; 0: none is there. */
static char find_separator(struct span line)
{
	for (size_t i = 0; i < line.size; i++)
		if (line.data[i] != 0 && strchr(",;\t|", line.data[i]) != NULL)
			return (char)line.data[i];
	return 0;
}

/*
 * What to do with a table: a first line with separators, and no JSON behind it. NULL: this is none. Spreadsheets
 * separate columns as the language of their user wants it.
 */
static const char *table_problem(struct span text)
{
	struct span rest, line = first_line(text, &rest);

	if (line.size == 0 || begins_with(line, '{') || begins_with(line, '[') ||
	    begins_with(rest, '{'))
		return NULL;
	switch (find_separator(line)) {
	case ',':
		return TABLE("");
	case ';':
		return TABLE("--ifs semicolon ");
	case '\t':
		return TABLE("--ifs tab ");
	case '|':
		return TABLE("--ifs pipe ");
	default:
		return NULL;
	}
}

bool tool_format_wants_more(struct span text)
{
	struct span rest, line = first_line(text, &rest);

	return is_begun(line) || (!begins_with(line, '{') && !begins_with(line, '['));
}

/* Tabs, ends of lines and letters: of a table in another code page, too. */
static bool is_text(struct span text)
{
	for (size_t i = 0; i < text.size; i++)
		if (text.data[i] < ' ' && strchr("\t\r\n\f", text.data[i]) == NULL)
			return false;
	return memchr(text.data, 0, text.size) == NULL;
}

static bool is_archive(struct span text)
{
	static const char mark[] = "ustar";

	return text.size > TAR_MARK_AT + strlen(mark) &&
	       memcmp(text.data + TAR_MARK_AT, mark, strlen(mark)) == 0;
}

const char *tool_format_problem(struct span text)
{
	static const struct {
		const char *begin, *problem;
	} formats[] = {
		{"PK\x03\x04", "is a ZIP file or a workbook (.xlsx), not JSON: " WANTED
			       "; unpack it, or save the "
			       "sheet as CSV and convert that"},
		{"ANNALBK1", "is a backup: use annald restore instead"},
		{"BZh", "is compressed with bzip2: bzip2 -dc FILE | annal import -"},
		{"\xfd"
		 "7zXZ",
		 "is compressed with xz: xz -dc FILE | annal import -"},
		{"SQLite format 3", "is an SQLite database, not JSON: " WANTED
				    "; export them with sqlite3 -json FILE 'SELECT ...'"},
		{"PGDMP", "is a PostgreSQL dump, not JSON: " WANTED
			  "; export them with psql -At -c 'SELECT to_jsonb(e) FROM events e'"},
		{"PAR1", "is a Parquet file, not JSON: " WANTED},
		{"Obj\x01", "is an Avro file, not JSON: " WANTED},
		{"<", "is XML or HTML, not JSON: " WANTED},
		{"---", "is YAML, not JSON: " WANTED "; convert it with yq -o json FILE"},
		{"--", SQL},
		{"INSERT ", SQL},
		{"CREATE ", SQL},
		{"COPY ", SQL},
		{"\x1e", "is a JSON text sequence, with a separator before each value: "
			 "tr -d '\\036' <FILE | annal import -"},
		{"%PDF", "is a PDF file, not JSON: " WANTED},
	};

	for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
		size_t size = strlen(formats[i].begin);

		if (text.size >= size && memcmp(text.data, formats[i].begin, size) == 0)
			return formats[i].problem;
	}
	if (is_archive(text))
		return "is a tar archive: tar -xOf FILE | annal import - imports the files in it";
	if (text.size > 0 && !is_text(first_line(text, &(struct span){0})))
		return "contains binary data: " WANTED;
	return table_problem(text);
}
