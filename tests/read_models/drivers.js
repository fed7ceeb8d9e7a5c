/** Opens a database with one of the supported drivers, leaving its settings as they are. */

const { postgresModel, sqliteModel } = require("@annal/client");

exports.open = (driver, target) => {
  const module = require(driver);
  return driver === "pg" ? new module.Pool({ connectionString: target }) : new (module.DatabaseSync ?? module)(target);
};

exports.openModel = (database, options) => (database.connect ? postgresModel : sqliteModel)(database, options);
